//! The ways in which a call to another node can fail.

use crate::ServiceError;

/// The reason why a call gave no response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallFailure {
    /// The node did not run the request. Another replica may get it.
    #[error("{0}")]
    NotRun(String),
    /// The node may have run the request. A write must not go to another replica.
    #[error("{0}")]
    NoResponse(String),
    /// The node ran the request and returned this error.
    #[error("{0}")]
    Failed(ServiceError),
}

impl From<CallFailure> for ServiceError {
    fn from(failure: CallFailure) -> Self {
        match failure {
            CallFailure::NotRun(detail) => Self::NoReplica(detail),
            CallFailure::NoResponse(detail) => Self::Timeout(detail),
            CallFailure::Failed(error) => error,
        }
    }
}

impl From<ServiceError> for CallFailure {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::NotReplica(detail) => Self::NotRun(detail),
            error => Self::Failed(error),
        }
    }
}
