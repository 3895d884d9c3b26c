//! Requests from a broker to the active controller that Kafka has no API for: those for balancing, mirrors, jobs,
//! tiered storage and faulty disks. Each is either an in-process call or a message of the private API.
//!
//! A request and its response each consist of [`MESSAGE_TAG`] followed by JSON. A controller on an older release reads
//! the mark as an unknown version of the quorum's messages, and rejects the request.

use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::controller::balancing::requests::BalancePolicy;
use crate::controller::balancing::usage::BrokerUsage;
use crate::controller::job_archive::ArchiveJobs;
use crate::controller::jobs::{ChangeJobs, JobRequest, NewJob};
use crate::controller::manifest::ManifestChange;
use crate::controller::mirror_edits::{EditMirror, MirrorEdit};
use crate::controller::mirrors::{ChangeMirror, MirrorChange, MirrorOutcome};
use crate::controller::queue::not_controller;
use crate::controller::resignations::Resign;
use crate::controller::tier::{ChangeTier, TierChange};
use crate::controller_connections::MESSAGE_TAG;
use crate::gate::features::{BALANCING, ERASURE, GatedFeature, MIRRORING, TIERING};
use crate::local_gate::{check_features, is_controller_ungated};
use crate::node::{Metadata, NodeRole};
use ottla_admin::balancing::{BalancingReport, BalancingRequest};
use ottla_admin::jobs::JobWork;
use ottla_base::env::BoxFuture;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, Offset};
use ottla_wire::PRIVATE_API;

const TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for ISR resignations. Producers wait for them, so a connection that has lost one is replaced sooner.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Serialize, Deserialize)]
enum PrivateRequest {
    Usage {
        broker: i32,
        usage: BrokerUsage,
    },
    /// Controllers of earlier versions expect this tag.
    #[serde(rename = "Inquiry")]
    Balancing(BalancingRequest),
    Mirror {
        name: String,
        change: MirrorChange,
    },
    Order(JobRequest),
    Tier(TierChange),
    Resign(Resign),
    Manifest(ManifestChange),
    ArchiveOrders(u32),
    MirrorEdit(EditMirror),
}

impl PrivateRequest {
    /// The feature whose records the request writes.
    fn feature(&self) -> Option<&'static GatedFeature> {
        match self {
            PrivateRequest::Usage { .. } | PrivateRequest::Balancing(_) | PrivateRequest::Resign(_) => None,
            PrivateRequest::Mirror { .. } | PrivateRequest::MirrorEdit(_) => Some(&MIRRORING),
            PrivateRequest::Order(_) | PrivateRequest::ArchiveOrders(_) => Some(&ERASURE),
            PrivateRequest::Tier(_) | PrivateRequest::Manifest(_) => Some(&TIERING),
        }
    }
}

#[derive(Serialize, Deserialize)]
enum PrivateResponse {
    Noted,
    Report(Box<BalancingReport>),
    /// The outcome, and the end of the metadata log after the change.
    Mirror(MirrorOutcome, Offset),
    /// The id of the job, and the end of the metadata log after the change.
    Order(u32, Offset),
    /// Which parts of the change were accepted, and the end of the metadata log after it.
    Tier(Vec<bool>, Offset),
    /// Which replicas are out of their ISR, and the end of the metadata log after the change.
    Resigned(Vec<bool>, Offset),
    /// The end of the metadata log after the change.
    Changed(Offset),
}

impl Metadata {
    /// Sets the source of the settings that this node's controller uses for draining and balancing whenever it is
    /// active.
    pub fn balance_by(&self, policy: impl Fn() -> BalancePolicy + Send + Sync + 'static) {
        if let NodeRole::Controller { tasks, .. } = &self.role {
            tasks.balancer.policy.get_or_init(|| Box::new(policy));
        }
    }

    /// Reports this broker's disk usage to the active controller.
    pub async fn report_usage(&self, usage: BrokerUsage) -> Result<(), ApiError> {
        self.send_private_request(PrivateRequest::Usage { broker: self.registration.id.0, usage }).await.map(drop)
    }

    /// Returns the active controller's balancing plan and its progress.
    pub async fn balancing(&self, request: BalancingRequest) -> Result<BalancingReport, ApiError> {
        let gated = check_features(self, [&BALANCING]).err();
        match self.send_private_request(PrivateRequest::Balancing(request)).await {
            Ok(PrivateResponse::Report(report)) => {
                let waiting = gated.filter(|_| report.partitions_left > 0);
                let waiting = waiting.map(|why| why.message.trim_end_matches('.').to_owned());
                Ok(BalancingReport { is_gated: waiting.is_some(), resting: waiting.or(report.resting), ..*report })
            }
            Ok(_) => Err(unsupported_version()),
            Err(why) => Err(gated.filter(|_| why.code == ErrorCode::UnsupportedVersion).unwrap_or(why)),
        }
    }

    /// Changes a mirror. Returns once this broker's image has the change.
    pub async fn change_mirror(&self, name: &str, change: MirrorChange) -> Result<MirrorOutcome, ApiError> {
        let response = self.send_private_request(PrivateRequest::Mirror { name: name.to_owned(), change }).await?;
        let PrivateResponse::Mirror(outcome, end) = response else { return Err(unsupported_version()) };
        self.await_offset(end).await.map(|()| outcome)
    }

    /// Changes the tiered storage manifest, and returns whether each part of the change was accepted. Returns once this
    /// broker's image has the change.
    pub async fn change_tier(&self, change: TierChange) -> Result<Vec<bool>, ApiError> {
        let response = self.send_private_request(PrivateRequest::Tier(change)).await?;
        let PrivateResponse::Tier(taken, end) = response else { return Err(unsupported_version()) };
        self.await_offset(end).await.map(|()| taken)
    }

    pub(crate) async fn resign(&self, request: Resign) -> Result<(Vec<bool>, Offset), ApiError> {
        match self.send_private_request(PrivateRequest::Resign(request)).await? {
            PrivateResponse::Resigned(resigned, end) => Ok((resigned, end)),
            _ => Err(unsupported_version()),
        }
    }

    /// Submits a job and returns its id once this broker's image has the job.
    pub async fn give_order(&self, job: NewJob) -> Result<u32, ApiError> {
        self.change_jobs(JobRequest::Give(job)).await
    }

    /// Reports that this node has done its part of a job. Returns once its image has the report.
    pub async fn report_order(&self, id: u32, work: JobWork) -> Result<(), ApiError> {
        self.change_jobs(JobRequest::Report { id, node: Some(self.registration.id), work }).await.map(drop)
    }

    /// Reports that tiered storage has done its part of a job. Returns once this node's image has the report.
    pub async fn report_order_of_tier(&self, id: u32, work: JobWork) -> Result<(), ApiError> {
        self.change_jobs(JobRequest::Report { id, node: None, work }).await.map(drop)
    }

    async fn change_jobs(&self, request: JobRequest) -> Result<u32, ApiError> {
        let response = self.send_private_request(PrivateRequest::Order(request)).await?;
        let PrivateResponse::Order(id, end) = response else { return Err(unsupported_version()) };
        self.await_offset(end).await.map(|()| id)
    }

    async fn submit_private_change(&self, request: PrivateRequest) -> Result<(), ApiError> {
        let PrivateResponse::Changed(end) = self.send_private_request(request).await? else {
            return Err(unsupported_version());
        };
        self.await_offset(end).await
    }

    /// Waits until this broker's image reaches `end`.
    async fn await_offset(&self, end: Offset) -> Result<(), ApiError> {
        let mut images = self.watch();
        match self.env.timeout(TIMEOUT, images.wait_for(|image| image.index.next_offset >= end)).await {
            Some(Ok(_)) => Ok(()),
            _ => Err(ApiError::new(
                ErrorCode::RequestTimedOut,
                "the controller made the change, but this broker has not received the updated metadata yet",
            )),
        }
    }

    /// Handles a private API message that starts with `MESSAGE_TAG`.
    pub(crate) fn handle_private_request<'a>(&'a self, body: &'a [u8]) -> BoxFuture<'a, Bytes> {
        Box::pin(async move {
            let response = match decode(body) {
                Some(request) => self.serve_private_request(request).await,
                None => Err(unsupported_version()),
            };
            encode(&response.map_err(|why| (why.code.code(), why.message)))
        })
    }

    fn send_private_request(&self, request: PrivateRequest) -> BoxFuture<'_, Result<PrivateResponse, ApiError>> {
        Box::pin(async move {
            if self.is_active() {
                return self.serve_private_request(request).await;
            }
            if is_controller_ungated(self) {
                check_features(self, request.feature())?;
            }
            let (_, address) = self.active_controller().ok_or_else(not_controller)?;
            let client_id = format!("broker-{}-to-controller", self.registration.id);
            let (connection, timeout) = match request {
                PrivateRequest::Resign(_) => (&self.connections.resignations, RESIGN_TIMEOUT),
                _ => (&self.connections.private, TIMEOUT),
            };
            let peer = connection.to(&self.connector, address, &client_id);
            let response = peer.call_raw(PRIVATE_API, 0, encode(&request), timeout).await;
            let response = response.map_err(|failed| ApiError::new(ErrorCode::RequestTimedOut, failed.to_string()))?;
            let response: Result<_, (i16, String)> = decode(&response).ok_or_else(unsupported_version)?;
            response.map_err(|(code, message)| ApiError::new(ErrorCode::from_code(code), message))
        })
    }

    async fn serve_private_request(&self, request: PrivateRequest) -> Result<PrivateResponse, ApiError> {
        let tasks = self.active_tasks()?;
        let env = &self.env;
        match request {
            PrivateRequest::Usage { broker, usage } => {
                if self.image().brokers.by_id(BrokerId(broker)).is_some() {
                    let mut seen = tasks.balancer.seen.lock();
                    seen.usage.note(BrokerId(broker), usage);
                    seen.reported.insert(BrokerId(broker), env.now());
                }
                Ok(PrivateResponse::Noted)
            }
            PrivateRequest::Balancing(query) => {
                let report = tasks.balancer.respond(env, || self.image(), query).await;
                Ok(PrivateResponse::Report(Box::new(report.ok_or_else(not_controller)?)))
            }
            PrivateRequest::Tier(change) => {
                let taken = tasks.requests.request(ChangeTier { change, now_ms: env.wall_ms() }).await??;
                Ok(PrivateResponse::Tier(taken, self.image().index.next_offset))
            }
            PrivateRequest::Manifest(change) => {
                tasks.requests.request(change).await??;
                Ok(PrivateResponse::Changed(self.image().index.next_offset))
            }
            PrivateRequest::ArchiveOrders(up_to) => {
                tasks.requests.request(ArchiveJobs(up_to)).await??;
                Ok(PrivateResponse::Changed(self.image().index.next_offset))
            }
            PrivateRequest::Resign(request) => {
                let resigned = tasks.requests.request(request).await??;
                Ok(PrivateResponse::Resigned(resigned, self.image().index.next_offset))
            }
            PrivateRequest::Order(request) => {
                let id = tasks.requests.request(ChangeJobs { request, now_ms: env.wall_ms() }).await??;
                Ok(PrivateResponse::Order(id, self.image().index.next_offset))
            }
            PrivateRequest::MirrorEdit(edit) => {
                tasks.requests.request(edit).await??;
                Ok(PrivateResponse::Changed(self.image().index.next_offset))
            }
            PrivateRequest::Mirror { name: mirror, change } => {
                let request = ChangeMirror { mirror, change, fresh_id: env.random_uuid(), now_ms: env.wall_ms() };
                let outcome = tasks.requests.request(request).await??;
                Ok(PrivateResponse::Mirror(outcome, self.image().index.next_offset))
            }
        }
    }
}

/// Changes the manifest of the tier. Returns once this broker's image has the change.
pub async fn change_manifest(metadata: &Metadata, change: ManifestChange) -> Result<(), ApiError> {
    metadata.submit_private_change(PrivateRequest::Manifest(change)).await
}

/// Removes the jobs up to this id, which are in the archive topic, from the image.
pub async fn archive_jobs(metadata: &Metadata, up_to: u32) -> Result<(), ApiError> {
    metadata.submit_private_change(PrivateRequest::ArchiveOrders(up_to)).await
}

fn encode(value: &impl Serialize) -> Bytes {
    [vec![MESSAGE_TAG], serde_json::to_vec(value).unwrap_or_default()].concat().into()
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    serde_json::from_slice(body.strip_prefix(&[MESSAGE_TAG])?).ok()
}

fn unsupported_version() -> ApiError {
    ApiError::new(ErrorCode::UnsupportedVersion, "the active controller's version does not support this operation")
}

/// Changes a mirror. Returns once this broker's image has the change.
pub async fn edit_mirror(metadata: &Metadata, name: &str, edit: MirrorEdit) -> Result<(), ApiError> {
    let response = metadata.send_private_request(PrivateRequest::MirrorEdit(EditMirror(name.to_owned(), edit))).await?;
    let PrivateResponse::Changed(end) = response else { return Err(unsupported_version()) };
    metadata.await_offset(end).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_balancing_request_has_the_tag_that_earlier_versions_read() {
        let json = serde_json::to_string(&PrivateRequest::Balancing(BalancingRequest::default())).unwrap();
        assert!(json.starts_with(r#"{"Inquiry":"#), "{json}");
    }
}
