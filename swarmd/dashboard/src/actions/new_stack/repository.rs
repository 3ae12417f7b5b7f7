//! A new stack that follows a Git repository.

use proto::model::short_commit;
use proto::source::source_spec::Reference;
use proto::source::{FollowRequest, FollowResponse, ListRequest, SourceSpec};
use tonic::Status;

use super::Plan;
use crate::actions::{Dialog, Field, Form, with_warnings, word_or_placeholder, words};
use crate::address::Address;
use crate::api::{Api, Result};

/// These fields are named after the flags of `stack follow`.
const FLAGS: [&str; 7] = ["branch", "tag", "path", "compose-file", "secret", "sops-key", "webhook-secret"];

pub fn dialog(secrets: &[String], input: &Address) -> Dialog {
    let text = |name, label, hint| Field::text(name, label, input.get(name)).optional().narrow().hint(hint);
    // Nobody can type a token here by mistake.
    let secret = |name, label, hint| {
        let options = [String::new()].into_iter().chain(secrets.iter().cloned()).collect();
        Field::choice(name, label, options, input.get(name)).narrow().hint(hint)
    };
    let fields = vec![
        // People paste addresses that contain a token.
        Field::private_line("git", "Repository")
            .hint("Such as `https://git.example.com/shop.git` or `git@example.com:shop.git`."),
        text("branch", "Branch", "Empty means the default branch."),
        text("tag", "Or a tag", "It is followed wherever it moves."),
        text("path", "Folder", "The project's place in the repository."),
        text("compose-file", "Compose files", "With commas. Empty means compose.yaml."),
        secret("secret", "Credential", "A secret with a token or an SSH key."),
        secret("sops-key", "Key for SOPS", "A secret with an age key."),
        secret("webhook-secret", "Webhook secret", "The forge signs its webhooks with it."),
        Field::private("host-key", "SSH host keys", "").optional().hint("What ssh-keyscan prints."),
        Field::private("ca", "Certificate of the server's CA", "")
            .optional()
            .hint("In PEM, if it is not a public one."),
    ];

    let mut command = words(&["stack", "follow"]);
    command.push(word_or_placeholder(input.get("name"), "name"));
    for flag in FLAGS.into_iter().filter(|flag| !input.get(flag).is_empty()) {
        command.extend(words(&[&format!("--{flag}"), input.get(flag)]));
    }
    command.push("--git <url>".into());

    Dialog {
        question: "Follow a repository".into(),
        effect: "The managers deploy the newest commit, and then each new one. A commit that fails is rolled back."
            .into(),
        fields,
        command,
        ..Dialog::default()
    }
}

pub async fn plan(api: &Api, form: &Form) -> Result<Plan> {
    let request = FollowRequest { dry_run: true, ..request(form)? };
    let FollowResponse { commit, plan, warnings, .. } = send(api, request).await?;
    Ok(Plan { title: format!("The plan for commit {}", short_commit(&commit)), warnings, changes: plan })
}

pub async fn follow(api: &Api, form: &Form) -> Result<String> {
    let name = form.get("name");
    let FollowResponse { commit, warnings, .. } = send(api, request(form)?).await?;

    let mut result = format!("Deploying commit {} as {name}.", short_commit(&commit));
    if !form.get("webhook-secret").is_empty() {
        result += &format!(" Let the forge send its webhooks to /hooks/{name} at this address.");
    }
    Ok(with_warnings(result, &warnings))
}

/// The dialog lacks some settings, so it must not replace a source.
async fn send(api: &Api, request: FollowRequest) -> Result<FollowResponse> {
    let stack = &request.stack;
    let sources = api.sources().list(ListRequest { stack: stack.clone() }).await?.into_inner().sources;
    if !stack.is_empty() && !sources.is_empty() {
        return Err(Status::already_exists(format!(
            "stack {stack} already follows a repository: choose another name, or use \"swarmctl stack follow {stack}\""
        )));
    }
    Ok(api.sources().follow(request).await?.into_inner())
}

fn request(form: &Form) -> Result<FollowRequest> {
    let reference = match (form.get("branch"), form.get("tag")) {
        ("", "") => None,
        (branch, "") => Some(Reference::Branch(branch.trim_start_matches("refs/heads/").into())),
        ("", tag) => Some(Reference::Tag(tag.trim_start_matches("refs/tags/").into())),
        _ => return Err(Status::invalid_argument("give a branch or a tag, but not both")),
    };
    let files = form.get("compose-file").split(',').map(str::trim).filter(|file| !file.is_empty());

    let spec = SourceSpec {
        url: form.text("git")?.trim().into(),
        reference,
        path: form.get("path").into(),
        files: files.map(String::from).collect(),
        host_keys: form.text("host-key")?,
        ca_pem: form.text("ca")?,
        secret: form.get("secret").into(),
        sops_key: form.get("sops-key").into(),
        webhook_secret: form.get("webhook-secret").into(),
        ..SourceSpec::default()
    };
    // The user has seen the plan.
    Ok(FollowRequest {
        stack: form.get("name").into(),
        spec: Some(spec),
        force: true,
        ..FollowRequest::default()
    })
}
