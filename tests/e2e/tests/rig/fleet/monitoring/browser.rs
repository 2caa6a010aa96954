//! Checks how a page looks on a phone and a desktop, in light and dark.
//!
//! `JACO_AXE` names axe-core's script, and `JACO_SCREENSHOTS` a directory.

use std::{env, fs, path::Path};

use jaco_e2e::Outcome;
use jaco_harness::Browser;

/// Each of these returns an empty string if the page is fine.
const CHECKS: [&str; 3] = [
    // A square that is moving on the map still follows its way for the previous width.
    "(document.getAnimations().forEach(animation => animation.finish()),
        document.documentElement.scrollWidth > innerWidth ? 'too wide' : '')",
    "[...document.querySelectorAll('.card:not(.host)')]
        .filter(card => card.scrollWidth > card.clientWidth + 2)
        .map(card => 'overflows: ' + card.innerText.slice(0, 40)).join()",
    r"document.body.innerText.match(/.*(\d-\d\dT\d\d:|_(failed|exited|lost|missing): \D).*/)?.[0] ?? ''",
];
const AXE: &str = "axe.run({resultTypes: ['violations']})
    .then(all => all.violations.map(v => v.id + ' ' + v.nodes[0].html).join())";

/// Returns what is wrong with the page.
pub(super) fn inspect(browser: &Browser<'_>, name: &str) -> Outcome<Vec<String>> {
    let mut checks = CHECKS.to_vec();
    if let Some(path) = env::var_os("JACO_AXE") {
        browser.evaluate(&(fs::read_to_string(path)? + ";0"))?;
        checks.push(AXE);
    }

    let mut findings = Vec::new();
    for (width, scheme) in [(360, "light"), (360, "dark"), (1440, "dark"), (1440, "light")] {
        browser.set_screen(width, 800, scheme)?;
        let view = format!("{name}-{width}-{scheme}");
        for check in &checks {
            let finding = browser.evaluate(check)?;
            findings.extend((finding != "").then(|| format!("{view}: {finding}")));
        }
        if let Some(directory) = env::var_os("JACO_SCREENSHOTS") {
            let height = browser.evaluate("Math.min(document.body.scrollHeight, 2400)")?;
            browser.set_screen(width, height.to_string().parse()?, scheme)?;
            browser.photograph(&Path::new(&directory).join(view + ".png"))?;
        }
    }
    Ok(findings)
}
