//! `/users`, a Starling extension.

use crate::macros::go_json;
use crate::{Timestamp, Version};

go_json! {
    /// A user.
    pub struct User {
        id: String = "ID",
        version: Version = "Version",
        created_at: Timestamp = "CreatedAt",
        name: String = "Name",
        spec: UserSpec = "Spec",
        /// The end of its certificate's validity.
        expires_at: Timestamp = "ExpiresAt",
        /// The SHA-256 digest of its certificate, in hexadecimal.
        fingerprint: String = "Fingerprint",
    }

    /// The response to `GET /whoami`.
    pub struct Caller {
        name: String = "Name",
        spec: UserSpec = "Spec",
    }

    /// The rights of a user; the body of `POST /users/{name}/update`.
    pub struct UserSpec {
        /// `monitor`, `viewer`, `deployer` or `admin`.
        role: String = "Role",
        /// The stacks of a deployer. A final `*` stands for small letters, digits and hyphens.
        stacks: Vec<String> = "Stacks" omitempty,
        /// The ports that a deployer may publish, each as `PORT` or `FIRST-LAST`.
        ports: Vec<String> = "Ports" omitempty,
        /// The host names that a deployer may route. `*.example.com` covers every name below it.
        hosts: Vec<String> = "Hosts" omitempty,
        /// Whether a deployer may build images for its stacks.
        build: bool = "Build" omitempty,
        /// Whether the stacks that a deployer creates are disposable: they get no backups or standbys, refuse no reboot,
        /// and lose their volumes when they are removed.
        disposable: bool = "Disposable" omitempty,
    }

    /// The body of `POST /users/create`.
    pub struct UserCreateRequest {
        name: String = "Name",
        spec: UserSpec = "Spec",
        certificate: CertificateRequest = "Certificate",
    }

    /// The body of `POST /users/{name}/renew`.
    pub struct CertificateRequest {
        /// A certificate signing request in PEM. Only its public key is used.
        csr: String = "CSR",
        /// The validity in nanoseconds; 0 is one year.
        expiry: i64 = "Expiry" omitempty,
        /// The name or address that the user connects to. If empty: the previous one, or this manager's address.
        host: String = "Host" omitempty,
    }

    /// The response to creating a user and to renewing its certificate.
    pub struct UserCredentials {
        id: String = "ID",
        /// The user's certificate in PEM.
        certificate: String = "Certificate",
        /// The CA that the user has to trust, in PEM.
        ca: String = "CA",
        /// `tcp://HOST:PORT`.
        endpoint: String = "Endpoint",
        expires_at: Timestamp = "ExpiresAt",
    }
}
