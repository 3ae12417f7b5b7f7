//! A new stack from a Compose file that was pasted.

use proto::source::DeployFileRequest;

use super::Plan;
use crate::actions::{Dialog, Field, Form, word_or_placeholder, words};
use crate::address::Address;
use crate::api::{Api, Result};

pub fn dialog(input: &Address) -> Dialog {
    let mut command = words(&["stack", "deploy", "--atomic"]);
    command.extend([word_or_placeholder(input.get("name"), "name"), "-c <file>".into()]);

    Dialog {
        question: "Deploy a Compose file".into(),
        effect: "The file cannot refer to other files or build images. If a service fails, the deploy is rolled back."
            .into(),
        fields: vec![
            Field::private("compose", "Compose file", ""),
            Field::private("env", "Variables for the file", "").optional().hint("As in `.env`: one NAME=value on each line."),
        ],
        command,
        ..Dialog::default()
    }
}

pub async fn plan(api: &Api, form: &Form) -> Result<Plan> {
    let request = DeployFileRequest { dry_run: true, ..request(form)? };
    let changes = api.sources().deploy_file(request).await?.into_inner().output;
    Ok(Plan { title: "The plan".into(), warnings: Vec::new(), changes })
}

pub async fn deploy(api: &Api, form: &Form) -> Result<String> {
    api.sources().deploy_file(request(form)?).await?;
    Ok(format!("Deploying {}.", form.get("name")))
}

fn request(form: &Form) -> Result<DeployFileRequest> {
    Ok(DeployFileRequest {
        stack: form.get("name").into(),
        dry_run: false,
        compose_file: form.text("compose")?.into(),
        env_file: form.text("env")?.into(),
    })
}
