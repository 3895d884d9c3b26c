//! UnregisterController (94): removes a permanently stopped controller from the list of registered controllers.
//!
//! v0: the only version. Kafka keeps that list separately from the quorum's voters; here the voters are the list, so a
//! removed voter is already unregistered. An ID that is not a voter gets a successful response, not
//! CONTROLLER_ID_NOT_REGISTERED as in Kafka, because `kafka-metadata-quorum remove-controller --unregister` sends this
//! request right after the removal.

use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::message;
use ottla_base::error::{ApiError, ErrorCode};

/// The request has the same wire format as UnregisterBroker, with the controller's ID in the broker ID field.
pub async fn handle(ctx: &Context, request: UnregisterBrokerRequest) -> Reply<UnregisterBrokerResponse> {
    let id = request.broker_id.0;
    let voters = ctx.services.metadata.controllers();
    let is_voter = voters.iter().any(|(voter, _)| voter.0 == id);
    let response = UnregisterBrokerResponse::default();
    Reply::Now(match check(id, ctx.services.node.0, is_voter) {
        Ok(()) => response.with_error_message(None),
        Err(why) => response.with_error_code(why.code.code()).with_error_message(message(&why)),
    })
}

fn check(id: i32, active: i32, is_voter: bool) -> Result<(), ApiError> {
    let why = if id == active {
        "Controller cannot unregister itself while it is active.".to_owned()
    } else if is_voter {
        format!("Controller {id} is a voter: remove it with kafka-metadata-quorum remove-controller.")
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::InvalidRequest, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_voters_are_registered() {
        assert_eq!(check(1, 1, true).unwrap_err().code, ErrorCode::InvalidRequest);
        assert!(check(2, 1, true).unwrap_err().message.contains("remove-controller"));
        assert_eq!(check(3, 1, false), Ok(()));
    }
}
