//! Errors as HTTP responses: a status and Docker's `{"message": …}`, to which `code` and `field` are added.

use crate::body::{Body, json_bytes};
use api_types::ErrorResponse;
use engine::FindError;
use http::{HeaderValue, Response, StatusCode, header};
use images::ErrorKind;
use model::control::ControlError;
use model::reason::{Code, Field};
use model::validate::Invalid;

/// An error that becomes an HTTP response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The HTTP status.
    pub status: StatusCode,
    /// What was wrong and what to do.
    pub message: String,
    /// Why the request failed, where the status does not tell.
    pub code: Option<Code>,
    /// The field of the request that is wrong.
    pub field: Option<Field>,
}

impl ApiError {
    /// An error of this status.
    pub fn new(status: StatusCode, message: impl Into<String>) -> ApiError {
        ApiError {
            status,
            message: message.into(),
            code: None,
            field: None,
        }
    }

    pub(crate) fn with_code(mut self, code: Code) -> ApiError {
        self.code = Some(code);
        self
    }

    pub(crate) fn about(mut self, field: impl Into<Option<Field>>) -> ApiError {
        self.field = field.into();
        self
    }

    /// 400.
    pub fn bad_request(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, message)
    }
    /// 404.
    pub fn not_found(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, message)
    }
    /// 500.
    pub fn internal(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }
    /// 501 for the unimplemented feature `what`.
    pub fn not_built(what: &str) -> ApiError {
        ApiError::new(
            StatusCode::NOT_IMPLEMENTED,
            format!("{what} is not built yet in this version of Starling"),
        )
    }

    pub(crate) fn response(&self) -> Response<Body> {
        let mut response = Response::new(json_bytes(&ErrorResponse {
            message: self.message.clone(),
            code: self.code.map_or("", Code::name).into(),
            field: self.field.map_or("", Field::name).into(),
        }));
        *response.status_mut() = self.status;
        response.headers_mut().insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        );
        response
    }
}

impl From<ControlError> for ApiError {
    /// Uses the status and text that Docker's daemon derives from swarmkit's errors.
    fn from(error: ControlError) -> ApiError {
        let text = error.to_string();
        let rpc =
            |status, code| ApiError::new(status, format!("rpc error: code = {code} desc = {text}"));
        let response = match error {
            ControlError::InvalidArgument(_) | ControlError::InvalidValue { .. } => {
                rpc(StatusCode::BAD_REQUEST, "InvalidArgument")
            }
            // Docker looks objects up itself, so this text has no wrapper there.
            ControlError::NotFound(_) => ApiError::not_found(text),
            ControlError::AlreadyExists(_) => rpc(StatusCode::CONFLICT, "AlreadyExists"),
            ControlError::FailedPrecondition(_) => {
                rpc(StatusCode::BAD_REQUEST, "FailedPrecondition")
            }
            ControlError::Unimplemented(_) => rpc(StatusCode::NOT_IMPLEMENTED, "Unimplemented"),
            ControlError::PermissionDenied(_) => ApiError::new(StatusCode::FORBIDDEN, text),
            ControlError::OutOfSequence | ControlError::Unavailable(_) => {
                rpc(StatusCode::INTERNAL_SERVER_ERROR, "Unknown")
            }
            ControlError::Internal(_) => ApiError::internal(text),
            ControlError::NotManager(_) => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text),
        };
        response.with_code(error.code()).about(error.field())
    }
}

impl From<Invalid> for ApiError {
    fn from(Invalid(text, field): Invalid) -> ApiError {
        ApiError::from(ControlError::InvalidArgument(text)).about(field)
    }
}

impl From<backend::Error> for ApiError {
    fn from(error: backend::Error) -> ApiError {
        match error {
            backend::Error::Status(status, text) => ApiError::new(status, text),
            backend::Error::Control(error) => error.into(),
            backend::Error::Container(error) => error.into(),
        }
    }
}

impl From<FindError> for ApiError {
    fn from(error: FindError) -> ApiError {
        let status = match error {
            FindError::NotFound(_) => StatusCode::NOT_FOUND,
            FindError::Ambiguous { .. } => StatusCode::BAD_REQUEST,
            FindError::Unreadable(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, error.to_string())
    }
}

/// The status of an error of the image store.
pub(crate) fn image_error(kind: ErrorKind, text: String) -> ApiError {
    let status = match kind {
        ErrorKind::NotFound => return ApiError::not_found(text).with_code(Code::NoSuchImage),
        ErrorKind::InvalidArgument => StatusCode::BAD_REQUEST,
        ErrorKind::Conflict => StatusCode::CONFLICT,
        ErrorKind::Unauthorized => StatusCode::UNAUTHORIZED,
        ErrorKind::Forbidden => StatusCode::FORBIDDEN,
        ErrorKind::Unavailable | ErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    };
    ApiError::new(status, text)
}

impl From<isolation::Unfinished> for ApiError {
    fn from(why: isolation::Unfinished) -> Self {
        ApiError::internal(why.to_string())
    }
}
