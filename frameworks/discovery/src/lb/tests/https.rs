//! The configuration for certificates from ACME.

use super::*;

const FLAGS: [&str; 3] = ["--group=*", "--acme-directory=https://ca.test/dir", "--acme-domains=Shop.test,www.shop.test"];

#[test]
fn port_80_answers_challenges_before_there_is_an_app_or_a_certificate() {
    let root = tempfile::tempdir().unwrap();
    let file = format!("--haproxy-config={}/haproxy.cfg", root.path().display());
    let mut config = with_flags(&[&FLAGS[..], &[&file]].concat());
    let text = |config: &crate::lb::Config| render::render(&[], &Claims::default(), &config.for_snapshots([]));

    let first = text(&config);
    assert!(first.contains("bind 0.0.0.0:80\n") && !first.contains(":443") && !first.contains("acme"), "{first}");

    config.thumbprint = Some("thumb".to_owned());
    let directory = config.certificate_directory();
    directory.prepare(&[]).unwrap();
    std::fs::write(directory.path().join("shop.test.pem"), "").unwrap();
    let later = text(&config);
    assert_eq!(lines(&later, "acl acme_host req.hdr(host),field(1,:) -i "), ["shop.test", "www.shop.test"]);
    assert!(later.contains(".thumb' if acme_host acme_path"), "{later}");
    assert_eq!(lines(&later, "bind 0.0.0.0:443 ssl crt "), [format!("'{}'", directory.path().display())]);
}

#[test]
fn app_cannot_take_port_443_before_the_first_certificate() {
    let (text, _) = rendered(&FLAGS.join(" "), &[labelled("/a", 443, &[("VHOST", "shop.test")])]);
    assert!(!text.contains("frontend a_443") && routed(&text) == ["a_443"], "{text}");
}
