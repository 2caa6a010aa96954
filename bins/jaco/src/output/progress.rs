//! Shows the progress of a deployment: one bar for each service on terminals, elsewhere a line for each service
//! that is not complete, now and then or, with `--verbose`, after every change.

use std::collections::BTreeMap;

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use jaco_client::StatusView;
use jaco_model::model::{DeploymentName, DeploymentState, ServiceName, ServiceStatus};

use super::{Output, StderrWriter, style::upper};

/// Shows the progress of a deployment.
pub struct Progress {
    deployment: DeploymentName,
    display: ProgressDisplay,
}

enum ProgressDisplay {
    Bars {
        all: MultiProgress,
        of: BTreeMap<ServiceName, ProgressBar>,
    },
    Lines {
        stderr: StderrWriter,
        last: BTreeMap<ServiceName, String>,
    },
    /// The text of the next reminder.
    Reminders {
        stderr: StderrWriter,
        next: Vec<String>,
    },
    Silent,
}

impl Progress {
    /// Creates the display that fits this output.
    #[must_use]
    pub fn of(deployment: &DeploymentName, out: &Output) -> Self {
        let display = if out.quiet {
            ProgressDisplay::Silent
        } else if out.draws {
            let all = MultiProgress::with_draw_target(ProgressDrawTarget::stderr());
            ProgressDisplay::Bars { all, of: BTreeMap::new() }
        } else if out.verbose {
            ProgressDisplay::Lines { stderr: out.stderr(), last: BTreeMap::new() }
        } else {
            ProgressDisplay::Reminders { stderr: out.stderr(), next: Vec::new() }
        };
        Self { deployment: deployment.clone(), display }
    }

    /// Shows the services in `view`.
    pub fn show(&mut self, view: &StatusView) {
        let services: &[ServiceStatus] =
            view.deployment(&self.deployment).map_or(&[], |d| &d.services);
        match &mut self.display {
            ProgressDisplay::Silent => {}
            ProgressDisplay::Bars { all, of } => {
                for service in services {
                    let bar =
                        of.entry(service.name.clone()).or_insert_with(|| all.add(bar(service)));
                    draw(bar, service);
                }
                of.retain(|name, bar| {
                    let kept = services.iter().any(|s| s.name == *name);
                    if !kept {
                        bar.finish_and_clear();
                    }
                    kept
                });
            }
            ProgressDisplay::Reminders { next, .. } => {
                let complete = [DeploymentState::Active, DeploymentState::Scheduled];
                let waiting = services.iter().filter(|s| !complete.contains(&s.state));
                *next = waiting.map(line).collect();
            }
            ProgressDisplay::Lines { stderr, last } => {
                for service in services {
                    let text = line(service);
                    if last.get(&service.name) != Some(&text) {
                        stderr.say(&text);
                        last.insert(service.name.clone(), text);
                    }
                }
            }
        }
    }

    /// Prints which services are not complete, if nothing else shows the progress.
    pub fn remind(&self) {
        if let ProgressDisplay::Reminders { stderr, next } = &self.display {
            for line in next.iter() {
                stderr.say(line);
            }
        }
    }

    /// Removes the bars.
    pub fn end(&self) {
        if let ProgressDisplay::Bars { all, .. } = &self.display {
            // The bars only help while waiting. The result is printed instead.
            let _ = all.clear();
        }
    }
}

fn bar(service: &ServiceStatus) -> ProgressBar {
    let style = ProgressStyle::with_template("{prefix:>20} [{bar:24}] {pos}/{len} {msg}")
        .unwrap_or_else(|_| ProgressStyle::default_bar())
        .progress_chars("=> ");
    ProgressBar::new(service.desired.into()).with_style(style).with_prefix(service.name.to_string())
}

/// Returns the number of replicas that are up to date and running.
fn count_done(service: &ServiceStatus) -> u32 {
    service.running.min(service.updated)
}

fn draw(bar: &ProgressBar, service: &ServiceStatus) {
    bar.set_length(service.desired.into());
    bar.set_position(count_done(service).into());
    bar.set_message(match (&service.reason, service.state) {
        (_, DeploymentState::Active) => String::new(),
        (_, DeploymentState::Scheduled) => "scheduled".to_owned(),
        (Some(reason), _) => super::Printable::from(reason).to_string(),
        (None, state) => upper(&state).to_lowercase(),
    });
}

fn line(service: &ServiceStatus) -> String {
    let ServiceStatus { name, desired, state, .. } = service;
    let reason = service.reason.as_ref().map(|r| format!(": {r}")).unwrap_or_default();
    format!("{name}: {}/{desired} {}{reason}", count_done(service), upper(state).to_lowercase())
}
