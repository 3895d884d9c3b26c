//! The frozen list of the paths below `ottla::security`.

pub use ottla_security::Secret;

pub mod acl {
    pub use ottla_security::acl::{
        Acl, AclFilter, AclRequirement as Requirement, AclRule, CLUSTER_NAME, EVERYBODY, NameMatch, Operation,
        PatternType, Permission, ResourcePattern, ResourceType, WILDCARD, covers, is_host, java_address,
    };
}

pub mod bearer {
    pub use ottla_security::bearer::{
        BearerServer, BearerStep, ERROR_ACK as ACKNOWLEDGED, TokenIdentity as TokenHolder, TokenRefusal, TokenRules,
        code_challenge, expiry_ms, message, unsigned_message, unsigned_token,
    };
}

pub mod delegation {
    pub use ottla_security::delegation::TokenPasswords;
}

pub mod groups_claim {
    pub use ottla_security::groups_claim::{GROUPS_CLAIM, GroupsClaim};
}

pub mod identity_provider {
    pub use ottla_security::identity_provider::{
        CachedToken as HeldToken, OAuthClientAuth as ClientProof, TOKEN_URL, TokenEndpoint, TokenOrigin, TokenSource,
        form_encoded,
    };
}

pub mod jaas {
    pub use ottla_security::jaas::{JaasError, JaasFile as LoginFile, LoginEntry, LoginModule, entry, file};
}

pub mod listeners {
    pub use ottla_security::listeners::{
        AuthorizerSettings, Credentials, EnabledMechanism, ListenerSecurity, Login, OutgoingSecurity, SecuritySettings,
    };
}

pub mod roles {
    pub use ottla_security::roles::{
        GROUP, MEMBERS, REDPANDA_ROLE, ROLE, RoleMembership, USER, check_acl, check_role_name,
        is_shared_principal as is_collective, role_of,
    };
}

pub mod sasl {
    pub use ottla_security::sasl::{SaslExchange, SaslInput, SaslMechanism, SaslStep};
}

pub mod scram {
    pub use ottla_security::scram::{
        ITERATIONS_MAX, ITERATIONS_MIN, PasswordClaim, ScramClient, ScramCredential, ScramMechanism, ScramRefusal,
        ScramServer, ScramStep, ScramUser,
    };
}

pub mod tls {
    pub use ottla_security::tls::{
        AllowedCertChanges as AllowedChanges, EncryptedConnection, HANDSHAKE, ReloadableTls as TlsEnd,
        SslClientAuth as ClientCertificates, TlsClient, TlsMaterial, TlsServer, built_in, fingerprint,
    };
}

pub mod token_keys {
    pub use ottla_security::token_keys::{TokenKeys, decoded};
}

pub mod web_access {
    pub use ottla_security::web_access::WebAccess;
}
