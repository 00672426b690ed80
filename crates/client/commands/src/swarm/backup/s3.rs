//! The flags and variables that name an S3 server and its credentials.

use super::credentials::{ACCESS_KEY, Profile};
use super::keys::read_text;
use api_types::backup::S3;
use backup::S3Settings;
use clap::Args;
use client::{Error, Result};
use std::path::PathBuf;

/// The region that servers without regions expect.
const DEFAULT_REGION: &str = "us-east-1";

/// How to reach the server of a destination that is a bucket.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct S3Flags {
    /// The URL of the S3 server; https://{bucket}.HOST for virtual-hosted style
    #[allow(rustdoc::bare_urls, reason = "it is a help text")]
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// The region of the bucket (default: AWS_REGION, AWS_DEFAULT_REGION, or us-east-1)
    #[arg(long, value_name = "REGION", requires = "s3_endpoint")]
    s3_region: Option<String>,
    /// Trust only the authorities in this PEM file for the S3 server
    #[arg(long, value_name = "FILE", requires = "s3_endpoint")]
    s3_ca: Option<PathBuf>,
    /// A file with the lines aws_access_key_id=... and aws_secret_access_key=...
    #[arg(long, value_name = "FILE", requires = "s3_endpoint")]
    s3_credentials_file: Option<PathBuf>,
}

impl S3Flags {
    /// Like [`S3Flags::read`], for credentials that stay in use. Their file must be outside of any project.
    pub(crate) fn read_to_store(&self) -> Result<Option<S3>> {
        if let Some(file) = &self.s3_credentials_file {
            crate::key_files::ensure_outside("--s3-credentials-file", file)?;
        }
        self.read()
    }

    /// The server and its credentials; `None` without `--s3-endpoint`.
    pub(crate) fn read(&self) -> Result<Option<S3>> {
        let Some(endpoint) = &self.s3_endpoint else {
            return Ok(None);
        };
        let file = self.s3_credentials_file.as_deref().map(read_text);
        let variable = |name: &str| std::env::var(name).ok();
        let region = self.s3_region.clone();
        let ca_cert = self.s3_ca.as_deref().map(read_text).transpose()?;
        Ok(Some(S3 {
            endpoint: endpoint.clone(),
            ca_cert: ca_cert.unwrap_or_default(),
            ..account(file.transpose()?.as_deref(), &variable, region)?
        }))
    }
}

/// The same settings, for a client of the bucket.
pub(crate) fn settings(s3: &S3) -> S3Settings<'_> {
    S3Settings {
        endpoint: &s3.endpoint,
        region: &s3.region,
        ca_pem: &s3.ca_cert,
        access_key: &s3.access_key,
        secret_key: &s3.secret_key.0,
    }
}

/// The keys and the region. They come from the text of a credentials file if there is one, or else from variables.
fn account(
    file: Option<&str>,
    variable: &dyn Fn(&str) -> Option<String>,
    region: Option<String>,
) -> Result<S3> {
    let unusable = |why: String| Error::usage(format!("--s3-credentials-file {why}"));
    let wanted = variable("AWS_PROFILE").filter(|it| !it.is_empty());
    let profile = file.map(|text| Profile::of(text, wanted.as_deref()));
    let profile = profile.transpose().map_err(unusable)?;
    let setting = |name: &str| {
        let value = match &profile {
            Some(profile) => profile.get(name).map_err(unusable)?,
            None => variable(name),
        };
        Ok::<_, Error>(value.filter(|it| !it.is_empty()))
    };
    let credential = |name: &str| {
        setting(name)?.ok_or_else(|| {
            Error::usage(match file {
                Some(_) => format!("--s3-credentials-file must have a line {name}=..."),
                None => format!("set {name}, or use --s3-credentials-file"),
            })
        })
    };
    if setting("AWS_SESSION_TOKEN")?.is_some() {
        return Err(Error::usage(
            "credentials with an AWS_SESSION_TOKEN expire, and the schedule would then fail: use a permanent access key, without that token",
        ));
    }
    let mut regions = ["AWS_REGION", "AWS_DEFAULT_REGION"]
        .into_iter()
        .chain(file.map(|_| "region"));
    let region = region
        .map(Ok)
        .or_else(|| regions.find_map(|it| setting(it).transpose()))
        .transpose()?;
    Ok(S3 {
        region: region.unwrap_or_else(|| DEFAULT_REGION.into()),
        access_key: credential(ACCESS_KEY)?,
        secret_key: credential("AWS_SECRET_ACCESS_KEY")?.into(),
        ..S3::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_comes_with_the_keys_and_a_session_token_is_refused() {
        let keys = "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\n";
        let region = |more: &str, flag: Option<&str>| {
            let (text, flag) = (format!("{keys}{more}"), flag.map(String::from));
            let variables = Profile::of(&text, None).unwrap();
            let of_variables = account(None, &|name| variables.get(name).unwrap(), flag.clone());
            let of_file = account(Some(&text), &|_| Some("other".into()), flag);
            let [first, second] = [of_variables, of_file]
                .map(|s3| s3.map_or_else(|error| error.to_string(), |s3| s3.region));
            assert_eq!(first, second);
            first
        };
        assert_eq!(region("AWS_REGION=\nAWS_SESSION_TOKEN=", None), "us-east-1");
        assert_eq!(region("AWS_DEFAULT_REGION=b", None), "b");
        assert_eq!(region("AWS_DEFAULT_REGION=b\nAWS_REGION=a", None), "a");
        assert_eq!(region("AWS_REGION=a", Some("flag")), "flag");
        assert!(region("AWS_SESSION_TOKEN=t", None).contains("expire"));
    }
}
