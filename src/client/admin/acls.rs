//! Describes, creates and deletes ACLs. A cluster without an authorizer rejects these requests with `SecurityDisabled`.
//!
//! An ACL whose resource type or operation is unknown to Ottla is omitted from all results.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::Destination;
use crate::text::text;
use ottla_security::acl::{
    Acl, AclFilter, AclRule, NameMatch, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};

/// Filter codes: `ANY` matches every value of a field, and `MATCH` matches every pattern that applies to the name.
const ANY: i8 = 1;
const MATCH: i8 = 2;
const SUBJECT: &str = "ACLs";

impl KafkaClient {
    /// Returns the ACLs that match a filter.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        let filter = wire_filter(filter);
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(filter.resource_type_filter)
            .with_resource_name_filter(filter.resource_name_filter)
            .with_pattern_type_filter(filter.pattern_type_filter)
            .with_principal_filter(filter.principal_filter)
            .with_host_filter(filter.host_filter)
            .with_operation(filter.operation)
            .with_permission_type(filter.permission_type);
        let described = self.call(Destination::Any, 1..=3, &request, |response| {
            Refusal::check_with(response.error_code, SUBJECT, response.error_message.as_ref())?;
            let mut acls = Vec::new();
            for of in &response.resources {
                let Some(pattern) = pattern(of.resource_type, of.pattern_type, &of.resource_name) else { continue };
                let rules =
                    of.acls.iter().filter_map(|it| rule(&it.principal, &it.host, it.operation, it.permission_type));
                acls.extend(rules.map(|rule| Acl { pattern: pattern.clone(), rule }));
            }
            Ok(acls)
        });
        described.await
    }

    /// Creates ACLs. An ACL that already exists is not an error. If one is rejected, the others may still be created.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<(), ClientError> {
        let creations = acls.iter().map(|Acl { pattern, rule }| {
            AclCreation::default()
                .with_resource_type(pattern.resource_type.code())
                .with_resource_name(text(&pattern.name))
                .with_resource_pattern_type(pattern.pattern_type.code())
                .with_principal(text(&rule.principal))
                .with_host(text(&rule.host))
                .with_operation(rule.operation.code())
                .with_permission_type(rule.permission.code())
        });
        let request = CreateAclsRequest::default().with_creations(creations.collect());
        let created = self.call(Destination::Any, 1..=3, &request, |response| {
            let mut results = response.results.iter();
            results.try_for_each(|it| Refusal::check_with(it.error_code, SUBJECT, it.error_message.as_ref()))
        });
        created.await
    }

    /// Deletes the ACLs that match a filter, and returns them.
    pub async fn delete_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        self.delete_acls_of(std::slice::from_ref(filter)).await
    }

    /// Like [`KafkaClient::delete_acls`], for several filters in one change. An ACL that matches two filters is
    /// returned twice.
    pub async fn delete_acls_of(&self, filters: &[AclFilter]) -> Result<Vec<Acl>, ClientError> {
        let request = DeleteAclsRequest::default().with_filters(filters.iter().map(wire_filter).collect());
        let deleted = self.call(Destination::Any, 1..=3, &request, |response| {
            let results = &response.filter_results;
            results.iter().try_for_each(|it| Refusal::check_with(it.error_code, SUBJECT, it.error_message.as_ref()))?;
            if results.len() < filters.len() {
                return Err(Refusal::missing(SUBJECT));
            }
            let mut acls = Vec::new();
            for it in results.iter().flat_map(|result| &result.matching_acls) {
                Refusal::check_with(it.error_code, SUBJECT, it.error_message.as_ref())?;
                let pattern = pattern(it.resource_type, it.pattern_type, &it.resource_name);
                let rule = rule(&it.principal, &it.host, it.operation, it.permission_type);
                acls.extend(pattern.zip(rule).map(|(pattern, rule)| Acl { pattern, rule }));
            }
            Ok(acls)
        });
        deleted.await
    }
}

fn wire_filter(filter: &AclFilter) -> DeleteAclsFilter {
    let pattern_type = match filter.name_match {
        NameMatch::Any => ANY,
        NameMatch::Applies => MATCH,
        NameMatch::Exactly(pattern_type) => pattern_type.code(),
    };
    DeleteAclsFilter::default()
        .with_resource_type_filter(filter.resource_type.map_or(ANY, ResourceType::code))
        .with_resource_name_filter(filter.name.as_deref().map(text))
        .with_pattern_type_filter(pattern_type)
        .with_principal_filter(filter.principal.as_deref().map(text))
        .with_host_filter(filter.host.as_deref().map(text))
        .with_operation(filter.operation.map_or(ANY, Operation::code))
        .with_permission_type(filter.permission.map_or(ANY, Permission::code))
}

fn pattern(resource_type: i8, pattern_type: i8, name: &str) -> Option<ResourcePattern> {
    let resource_type = ResourceType::from_code(resource_type)?;
    let pattern_type = PatternType::from_code(pattern_type)?;
    Some(ResourcePattern { resource_type, pattern_type, name: name.to_owned() })
}

fn rule(principal: &str, host: &str, operation: i8, permission: i8) -> Option<AclRule> {
    let operation = Operation::from_code(operation)?;
    let permission = Permission::from_code(permission)?;
    Some(AclRule { principal: principal.to_owned(), host: host.to_owned(), operation, permission })
}
