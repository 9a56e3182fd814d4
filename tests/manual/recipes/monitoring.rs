//! Runs docs/guide/monitor.md on a cluster with TLS. `operations::monitoring` runs its commands for
//! a cluster without TLS.

use harness::prometheus::Prometheus;
use harness::{has_command, skip};

use super::page::{Page, commands_of_script};
use super::production::Production;

#[test]
fn curl_and_prometheus_reach_a_cluster_with_tls_as_the_guide_says() {
    if !has_command("curl") {
        return skip("there is no curl");
    }
    let production = Production::start();
    let page = Page::of_guide("monitor");
    let mut shell = production.shell();
    let commands = commands_of_script(&page.text_in("sh"));
    let outputs: Vec<_> = commands.iter().map(|command| shell.run(command)).collect();
    let [readiness, of_server, of_node] = &outputs[..] else { panic!("{commands:?}") };
    assert!(readiness.starts_with("ok"), "{readiness}");
    assert!(of_server.contains("\nringcask_key_memory_bytes"), "{of_server}");
    assert!(of_node.contains("\nringcask_ecs_"), "{of_node}");

    // Shorten the interval, because by default the first scrape may take a minute.
    let settings = production.place.localize(&page.text_in("yaml"));
    let settings = format!("global: {{scrape_interval: 1s}}\n{settings}");
    let Some(prometheus) = Prometheus::start(&settings) else { return };
    prometheus.wait_for_targets(6);
}
