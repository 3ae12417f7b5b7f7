//! Sends messages through a mail server.
//!
//! Invariant: a password is sent only over TLS, to a server whose certificate is valid.

use std::time::Duration;

use lettre::address::{AddressError, Envelope};
use lettre::message::SinglePart;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::response::Category;
use lettre::transport::smtp::{self, SmtpTransport};
use lettre::{Address, Transport as _};
use percent_encoding::percent_decode_str;
use proto::model::NotifyTarget;
use reqwest::Url;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::error::Elapsed;

use super::message::Message;

/// The time for one answer of the server, and for a whole session.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_TEXT_BYTES: usize = 64 << 10;

/// Limits the threads of sessions, which may outlast their callers.
static SESSIONS: Semaphore = Semaphore::const_new(2 * NotifyTarget::LIMIT);

#[derive(Debug, thiserror::Error)]
pub enum InvalidUrl {
    #[error("it needs a host and no path, as in smtp://HOST?from=ADDRESS&to=ADDRESS")]
    Host,
    #[error("it needs one sender and at least one recipient, as in ?from=ADDRESS&to=ADDRESS,ADDRESS")]
    Addresses,
    #[error("its parameter \"{0}\" is not a mail address such as ops@example.com: {1}")]
    Address(&'static str, AddressError),
    #[error("its only parameters are from, to and, with smtp://, tls=none")]
    Parameter,
    #[error("a login needs both a user and a password, as in smtp://USER:PASSWORD@HOST")]
    Login,
    #[error("tls=none would send the password in the clear: remove one of them")]
    ClearPassword,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot write the mail: {0}")]
    Compose(lettre::error::Error),
    #[error("the mail server has not taken the mail: {0}{hint}", hint = hint(.0))]
    Session(smtp::Error),
    #[error("the mail server has refused {}; the other recipients have got the mail", .0.join(", "))]
    SomeRefused(Vec<String>),
    #[error("cannot start a thread for the mail: {0}")]
    Thread(std::io::Error),
    #[error("the session with the mail server has not ended within {} s", SESSION_TIMEOUT.as_secs())]
    TimedOut(#[from] Elapsed),
    #[error("the thread for the mail has panicked: see the manager's log")]
    Panicked(#[from] oneshot::error::RecvError),
}

fn hint(error: &smtp::Error) -> &'static str {
    let lacks_tls = error.is_client() && error.to_string().contains("STARTTLS");
    if lacks_tls { "; for a relay without TLS, add tls=none to the URL" } else { "" }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Encryption {
    /// TLS from the first byte on (RFC 8314).
    Implicit,
    StartTls,
    None,
}

pub struct MailServer {
    host: String,
    /// `None`: the usual one for the encryption.
    port: Option<u16>,
    encryption: Encryption,
    login: Option<Credentials>,
    from: Address,
    to: Vec<Address>,
}

impl MailServer {
    pub fn parse(url: &Url) -> Result<Self, InvalidUrl> {
        let host = url.host_str().filter(|_| matches!(url.path(), "" | "/")).ok_or(InvalidUrl::Host)?;
        let mut encryption =
            if url.scheme() == "smtps" { Encryption::Implicit } else { Encryption::StartTls };
        let mut from = Vec::new();
        let mut to = Vec::new();

        // Unlike in a form, a plus sign stands for itself.
        for parameter in url.query().unwrap_or_default().split_terminator('&') {
            match parameter.split_once('=') {
                Some(("from", list)) => from.extend(addresses("from", list)?),
                Some(("to", list)) => to.extend(addresses("to", list)?),
                Some(("tls", "none")) if encryption == Encryption::StartTls => encryption = Encryption::None,
                _ => return Err(InvalidUrl::Parameter),
            }
        }
        let ([from], [_, ..]) = (&from[..], &to[..]) else { return Err(InvalidUrl::Addresses) };

        let login = match (url.username(), url.password()) {
            ("", None) => None,
            ("", Some(_)) | (_, None) => return Err(InvalidUrl::Login),
            _ if encryption == Encryption::None => return Err(InvalidUrl::ClearPassword),
            (user, Some(password)) => Some(Credentials::new(decode(user), decode(password))),
        };

        let host = host.trim_matches(['[', ']']).into();
        Ok(Self { host, port: url.port(), encryption, login, from: from.clone(), to })
    }

    pub async fn send(self, message: Message<'_>) -> Result<(), Error> {
        let mail = self.compose(message).map_err(Error::Compose)?;
        tokio::time::timeout(SESSION_TIMEOUT, self.submit_on_thread(mail)).await?
    }

    fn compose(&self, message: Message<'_>) -> Result<lettre::Message, lettre::error::Error> {
        let id = format!("<{}@{}>", message.notification.id, self.from.domain());
        let mut mail = lettre::Message::builder()
            .from(self.from.clone().into())
            .subject(message.title())
            .message_id(Some(id));
        for recipient in &self.to {
            mail = mail.to(recipient.clone().into());
        }
        mail.singlepart(SinglePart::plain(message.text(MAX_TEXT_BYTES)))
    }

    /// On one of the runtime's blocking threads, a slow server would hold up the daemon's exit.
    async fn submit_on_thread(self, mail: lettre::Message) -> Result<(), Error> {
        let permit = SESSIONS.acquire().await;
        let (finished, result) = oneshot::channel();
        let session = move || {
            let _permit = permit;
            let _ = finished.send(self.submit(&mail));
        };

        std::thread::Builder::new().name("mail".into()).spawn(session).map_err(Error::Thread)?;
        result.await?
    }

    fn submit(&self, mail: &lettre::Message) -> Result<(), Error> {
        let transport = self.transport().map_err(Error::Session)?;

        match transport.send(mail) {
            Err(error) if self.to.len() > 1 && may_concern_one_recipient(&error) => {
                self.submit_to_each(&transport, mail)
            }
            result => result.map(drop).map_err(Error::Session),
        }
    }

    /// The library could skip refused recipients too, but would not say which ones.
    fn submit_to_each(&self, transport: &SmtpTransport, mail: &lettre::Message) -> Result<(), Error> {
        let bytes = mail.formatted();
        let mut refusals = Vec::new();

        for recipient in &self.to {
            let envelope =
                Envelope::new(Some(self.from.clone()), vec![recipient.clone()]).map_err(Error::Compose)?;
            refusals.extend(transport.send_raw(&envelope, &bytes).err().map(|error| (recipient, error)));
        }

        match refusals.len() {
            0 => Ok(()),
            all if all == self.to.len() => Err(Error::Session(refusals.swap_remove(0).1)),
            _ => Err(Error::SomeRefused(
                refusals.iter().map(|(to, error)| format!("{to} ({error})")).collect(),
            )),
        }
    }

    fn transport(&self) -> Result<SmtpTransport, smtp::Error> {
        let mut transport = match self.encryption {
            Encryption::Implicit => SmtpTransport::relay(&self.host)?,
            Encryption::StartTls => SmtpTransport::starttls_relay(&self.host)?,
            Encryption::None => SmtpTransport::builder_dangerous(&self.host),
        };
        if let Some(port) = self.port {
            transport = transport.port(port);
        }
        if let Some(login) = &self.login {
            transport = transport.credentials(login.clone());
        }

        let own_name = ClientId::Domain(self.from.domain().into());
        Ok(transport.hello_name(own_name).timeout(Some(ANSWER_TIMEOUT)).build())
    }
}

/// The codes x3z are about the login (RFC 4954), which a server may lock after further attempts.
fn may_concern_one_recipient(error: &smtp::Error) -> bool {
    error.status().is_some_and(|code| code.category != Category::Unspecified3)
}

fn addresses(parameter: &'static str, list: &str) -> Result<Vec<Address>, InvalidUrl> {
    decode(list)
        .split(',')
        .map(|address| address.parse().map_err(|cause| InvalidUrl::Address(parameter, cause)))
        .collect()
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
