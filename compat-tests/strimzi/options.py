"""The listener and client settings of a Strimzi deployment, which both brokers get unchanged."""

from provider import CLIENT_ID, CLIENT_SECRET, ISSUER, Provider

from harness.sasl import SaslBroker, Send, Settings

MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
PRINCIPAL_BUILDER = {"principal.builder.class": "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder"}
# The JAAS options of each listener, without the prefix `oauth.`.
LISTENERS: dict[str, dict[str, str]] = {
    "USUAL": {},
    "NAMES": {"username.claim": "preferred_username", "username.prefix": "user-",
              "fallback.username.claim": "client_id", "fallback.username.prefix": "client-"},
    "NESTED": {"username.claim": "['user.info'].['name']", "fallback.username.claim": "client.id"},
    "AUDIENCE": {"check.audience": "true", "client.id": "from-jaas"},
    "LENIENT": {"check.issuer": "false", "valid.issuer.uri": "", "check.access.token.type": "false",
                "jwks.ignore.key.use": "true"},
    "ISSUER": {"check.issuer": "false"},
}
# It takes precedence over the JAAS option.
VARIABLES = {"OAUTH_CLIENT_ID": "kafka"}


def listener(provider: Provider, options: Settings) -> dict[str, str]:
    """The settings of a listener, without their prefix. An empty value removes one of the usual options."""
    options = {"jwks.endpoint.uri": f"{provider.url}/jwks", "valid.issuer.uri": ISSUER, **options}
    return {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "oauthbearer.sasl.server.callback.handler.class":
            "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler",
        "oauthbearer.sasl.jaas.config": f'{MODULE} unsecuredLoginStringClaim_sub="unused" {_jaas(options)};',
    }


def client(provider: Provider, address: str, options: Settings) -> dict[str, str]:
    """Client properties with Strimzi's login handler. An empty value removes one of the usual options."""
    options = {"token.endpoint.uri": f"{provider.url}/token", "client.id": CLIENT_ID, "client.secret": CLIENT_SECRET,
               **options}
    return {
        "bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER",
        "sasl.login.callback.handler.class": "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler",
        "sasl.jaas.config": f"{MODULE} {_jaas(options)};",
    }


def present(broker: SaslBroker, name: str, token: str) -> str:
    """Authenticates to a listener with a token. Returns the principal, `REJECTED` or `DISCONNECTED`."""
    def exchange(send: Send) -> None:
        # A challenge is an error document, which the client must acknowledge (RFC 7628, section 3.2.3).
        if send(f"n,,\1auth=Bearer {token}\1\1".encode()):
            send(b"\1")
            raise AssertionError("the exchange succeeded after an error document")

    return broker.authenticate(name, "OAUTHBEARER", exchange)


def _jaas(options: Settings) -> str:
    return " ".join(f'oauth.{name}="{value}"' for name, value in options.items() if value)
