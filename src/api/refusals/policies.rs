//! Records the requests that topic policies reject.

use kafka_protocol::messages::{
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteTopicsRequest, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::Request;

use crate::context::Context;
use ottla_admin::refusals::RefusalRemedy;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::diagnostics::refusals::RefusalExplanation;
use ottla_metadata::active_policies;
use ottla_security::acl::ResourceType;

/// The requests that the controller checks. Their responses tell the client the reason.
const CHECKED_BY_CONTROLLER: [i16; 6] = [
    CreateTopicsRequest::KEY,
    CreatePartitionsRequest::KEY,
    DeleteTopicsRequest::KEY,
    AlterConfigsRequest::KEY,
    IncrementalAlterConfigsRequest::KEY,
    AlterPartitionReassignmentsRequest::KEY,
];

impl Context {
    /// Records a violation whose reason does not fit into the response.
    pub(crate) fn record_policy_violation(&self, topic: &str, why: &ApiError) {
        let resource = Some((ResourceType::Topic, topic));
        self.record_refusal(resource, why.code.name(), || explanation(why.message.trim_end_matches('.')));
    }

    /// Records a `POLICY_VIOLATION` for which only the error code is known, because the response may have been
    /// forwarded.
    pub(crate) fn record_policy_error(&self) {
        const REASON: &str = "The request violates a topic policy or another restriction on topic changes. For \
                              details, see the error message returned to the client";
        if CHECKED_BY_CONTROLLER.contains(&self.request.api_key) && active_policies(&self.services.metadata).is_some() {
            self.record_refusal(None, ErrorCode::PolicyViolation.name(), || explanation(REASON));
        }
    }
}

fn explanation(reason: &str) -> RefusalExplanation {
    let remedy =
        RefusalRemedy { purpose: "To list the topic policies".into(), commands: vec!["ottla policies".into()] };
    RefusalExplanation { reason: reason.to_owned(), remedies: vec![remedy], ..RefusalExplanation::default() }
}
