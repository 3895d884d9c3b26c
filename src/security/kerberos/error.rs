//! The error type of the Kerberos client and of keytabs. Pure.

ottla_base::message_error! {
    /// Why a keytab, a ticket or an exchange with the KDC or a server could not be used.
    pub struct KerberosError;
}
