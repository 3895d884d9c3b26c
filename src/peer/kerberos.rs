//! Obtains Kerberos tickets from the KDC over TCP, and keeps each until it is due for renewal.
//!
//! Invariants: one task at a time talks to the KDC. While the KDC is unavailable, a ticket that has not expired stays
//! in use.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use ottla_base::env::Env;
use ottla_security::kerberos::KerberosError;
use ottla_security::kerberos::{
    AsResponse, KerberosClient, KerberosName, KerberosTicket, Keytab, TicketSource, cached_ticket, kdc_error_code,
};

const KDC_TIMEOUT: Duration = Duration::from_secs(3);
/// Tickets of Active Directory list the user's groups, and are limited to 64 KB.
const RESPONSE_BYTES_MAX: u32 = 256 << 10;
const UNKNOWN_SERVICE: i64 = 7;
const KDC_UNAVAILABLE: i64 = 29;
/// The pause after a failure, so that a wrong key does not flood the KDC.
const FAILURE_BACKOFF: Duration = Duration::from_millis(500);

/// A ticket for the broker at `host`. The error is a sentence for the operator.
pub(super) async fn service_ticket(
    env: &Env,
    client: &Arc<KerberosClient>,
    host: &str,
) -> Result<Arc<KerberosTicket>, String> {
    let service = client.service_principal(host)?;
    let held = client.tickets.lock().get(&service).filter(|ticket| env.wall_ms() < ticket.end_ms).cloned();
    if let Some(ticket) = &held
        && (env.wall_ms() < ticket.renew_ms.load(Ordering::Relaxed) || client.turn.available_permits() == 0)
    {
        return Ok(Arc::clone(ticket));
    }
    // Renewal runs in a separate task, because a connection may time out before the second KDC is tried.
    let renewal = env.spawn(renew(env.clone(), Arc::clone(client), service));
    match held {
        Some(ticket) => Ok(ticket),
        None => renewal.await.map_err(|why| why.to_string())?,
    }
}

/// Checks that the KDC accepts the client's credentials.
pub async fn check_credentials(env: &Env, client: &KerberosClient) -> Result<(), KerberosError> {
    Ok(ticket_granting_ticket(env, client).await.map(drop)?)
}

async fn renew(env: Env, client: Arc<KerberosClient>, service: KerberosName) -> Result<Arc<KerberosTicket>, String> {
    let Ok(_turn) = env.timeout(KDC_TIMEOUT * 4, client.turn.acquire()).await.ok_or("the KDC is not responding")?
    else {
        return Err("this node is shutting down".into());
    };
    if let Some(ticket) = fresh(&env, &client, &service) {
        return Ok(ticket);
    }
    let fetched = async {
        let granting = ticket_granting_ticket(&env, &client).await?;
        let exchange = client.tgs_request(&granting, service.clone(), env.wall_ms());
        let response = send(&env, &client, &exchange.request).await?;
        if kdc_error_code(&response).is_some_and(|code| code != UNKNOWN_SERVICE) {
            granting.renew_ms.store(0, Ordering::Relaxed);
        }
        exchange.tgs_response(&granting, &response)
    };
    match fetched.await {
        Ok(ticket) => Ok(keep(&env, &client, service, ticket)),
        Err(why) => {
            let why = format!("cannot obtain a Kerberos ticket for {service}: {why}");
            tracing::warn!("{why}");
            env.sleep(FAILURE_BACKOFF).await;
            Err(why)
        }
    }
}

async fn ticket_granting_ticket(env: &Env, client: &KerberosClient) -> Result<Arc<KerberosTicket>, String> {
    let service = client.ticket_granting_service();
    if let Some(ticket) = fresh(env, client, &service) {
        return Ok(ticket);
    }
    let ticket = match &client.source {
        TicketSource::Keytab(keytab) => authenticate(env, client, keytab).await?,
        TicketSource::Cache(path) => {
            let named = path.clone();
            let bytes = env.blocking(move || std::fs::read(named)).await.map_err(|why| why.to_string());
            let ticket = bytes.and_then(|bytes| Ok(cached_ticket(&bytes)?)).and_then(|ticket| {
                (env.wall_ms() < ticket.end_ms).then_some(ticket).ok_or("the ticket has expired; run kinit".into())
            });
            ticket.map_err(|why| format!("credential cache {path}: {why}"))?
        }
    };
    Ok(keep(env, client, service, ticket))
}

async fn authenticate(env: &Env, client: &KerberosClient, keytab: &Keytab) -> Result<KerberosTicket, String> {
    client.check_relogin(keytab, env.wall_ms())?;
    let mut preauthentication = None;
    loop {
        let exchange = client.as_request(keytab, preauthentication, env.wall_ms());
        match exchange.as_response(keytab, &send(env, client, &exchange.request).await?)? {
            AsResponse::Ticket(ticket) => return Ok(ticket),
            AsResponse::PreauthenticationRequired(kind) if preauthentication.is_none() => {
                preauthentication = Some(kind);
            }
            AsResponse::PreauthenticationRequired(_) => {
                return Err("the KDC requires a pre-authentication method other than an encrypted timestamp".into());
            }
        }
    }
}

fn fresh(env: &Env, client: &KerberosClient, service: &KerberosName) -> Option<Arc<KerberosTicket>> {
    client.tickets.lock().get(service).filter(|ticket| env.wall_ms() < ticket.renew_ms.load(Ordering::Relaxed)).cloned()
}

fn keep(env: &Env, client: &KerberosClient, service: KerberosName, ticket: KerberosTicket) -> Arc<KerberosTicket> {
    let ticket = Arc::new(ticket);
    let mut tickets = client.tickets.lock();
    tickets.retain(|_, ticket| env.wall_ms() < ticket.end_ms);
    tickets.insert(service, Arc::clone(&ticket));
    ticket
}

/// The response of the first KDC that responds.
async fn send(env: &Env, client: &KerberosClient, request: &[u8]) -> Result<Vec<u8>, String> {
    let mut failures = Vec::new();
    let from_preferred = client.kdcs.iter().enumerate().cycle().skip(client.preferred_kdc.load(Ordering::Relaxed));
    for (index, (host, port)) in from_preferred.take(client.kdcs.len()) {
        match env.timeout(KDC_TIMEOUT, send_to(env, host, *port, request)).await {
            Some(Ok(response)) if kdc_error_code(&response) == Some(KDC_UNAVAILABLE) => {
                failures.push(format!("{host}:{port}: the service is unavailable"));
            }
            Some(Ok(response)) => {
                client.preferred_kdc.store(index, Ordering::Relaxed);
                return Ok(response);
            }
            Some(Err(why)) => failures.push(format!("{host}:{port}: {why}")),
            None => failures.push(format!("{host}:{port}: timed out")),
        }
    }
    Err(format!("cannot reach a KDC over TCP ({})", failures.join("; ")))
}

async fn send_to(env: &Env, host: &str, port: u16, request: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = env.net().connect(host, port).await?;
    stream.write_all(&[&(request.len() as u32).to_be_bytes(), request].concat()).await?;
    let length = stream.read_u32().await?;
    if length > RESPONSE_BYTES_MAX {
        return Err(std::io::Error::other("the response is not a Kerberos message"));
    }
    let mut response = vec![0; length as usize];
    stream.read_exact(&mut response).await?;
    Ok(response)
}
