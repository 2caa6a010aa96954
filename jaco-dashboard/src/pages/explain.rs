//! Explains everything that has a name, like `jaco explain`.

use jaco_client::{
    Error,
    model::{Explanation, ExplanationSubject},
};
use maud::{Html, html};

use crate::{
    html::{layout::Page, prose},
    visit::{Visit, link_to},
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let name = visit.fields.text("name");
    let explanations = visit.client.explain(name).await?;

    let tools = html! {
        @if explanations.iter().any(has_logs) {
            div.tools {
                a.button href=(link_to("logs", name)) { "Logs" }
                @if let Ok(id) = name.parse() { (super::replicas::link_terminal(visit, &id)) }
            }
        }
    };
    let body = html! {
        @for explanation in &explanations { (render_explanation(explanation)) }
    };
    Ok(Page::new(name, body).with_tools(tools))
}

fn has_logs(explanation: &Explanation) -> bool {
    use ExplanationSubject::{Deployment, Replica, Service};

    matches!(explanation.about(), Some(Deployment(_) | Service { .. } | Replica(_)))
}

fn render_explanation(explanation: &Explanation) -> Html {
    html! {
        h2 { "About the " (explanation.subject) }
        dl.card {
            dt { "State" }
            dd { (prose(&explanation.state)) }

            @for (heading, lines) in explanation.sections() {
                dt { (heading) }
                dd { @for line in lines { p { (prose(line)) } } }
            }
        }
    }
}
