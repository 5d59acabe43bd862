//! `kubectl ferrolb web` and `moves` through real kubelets.

use ferrolb_lab::cluster::NAMESPACE;

use crate::common::{WEB, stage};

/// Shell functions: `serve` starts a page, `shows PATH TEXT` waits for a text on it, and `stop` ends it.
const FUNCTIONS: &str = r#"
folder=$(mktemp -d)
serve() {
  : >"$folder/url"
  kubectl ferrolb web "$@" >>"$folder/url" 2>"$folder/errors" </dev/null &
  server=$!
  while [ ! -s "$folder/url" ]; do kill -0 $server || { cat "$folder/errors" >&2; exit 1; }; sleep 0.2; done
  command curl --silent --noproxy '*' --cookie-jar "$folder/cookie" "$(cat "$folder/url")"
}
shows() (
  set +x
  for _ in $(seq 240); do
    command curl --silent --noproxy '*' --cookie "$folder/cookie" "$(cut -d '?' -f 1 "$folder/url")$1" >"$folder/page"
    if grep --quiet --fixed-strings "$2" "$folder/page"; then exit 0; fi
    sleep 0.5
  done
  cat "$folder/page" >&2
  exit 1
)
stop() { pkill --parent $server || kill $server; }
trap stop EXIT
"#;

#[test]
fn the_page_follows_a_replaced_speaker_and_a_bundle_shows_its_move() {
    let Some(stage) = stage() else { return };
    let address = stage.address(WEB);
    let owner = stage.owner(address);
    // After an earlier test has replaced speakers, the address could be rebalanced before its speaker is deleted.
    let others = stage.others(&owner).join(" ");

    let script = format!(
        "{FUNCTIONS}
        kubectl cordon {others}
        serve
        shows 'service?name={WEB}' 'announced from {owner}; it stays'
        kubectl delete pod --namespace {NAMESPACE} --selector app.kubernetes.io/component=speaker --field-selector spec.nodeName={owner}
        shows 'search?q={address}' '<td>update</td>'
        kubectl uncordon {others}
        kubectl rollout status --namespace {NAMESPACE} daemonset/ferrolb-speaker
        shows 'node?name={owner}' '</span>ready</span>'
        kubectl ferrolb support-bundle --file $folder/bundle.tar.gz
        stop
        serve --bundle $folder/bundle.tar.gz
        shows 'search?q={address}' '<td>update</td>'
        shows 'service?name={WEB}' 'L2Advertisements'"
    );
    stage.cluster.paste(&script).unwrap();

    stage.speakers_are_whole();
    let successor_in_moves = || {
        let moves = String::from_utf8(stage.cluster.ferrolb(&["moves"]).unwrap().stdout).unwrap();
        let mut rows = moves.lines().rev().map(|row| row.split_whitespace().collect::<Vec<_>>());
        let successor = rows.find_map(|row| match row[..] {
            [_, _, services, from, to, "update", "none"] if services.contains(WEB) && from == owner => Some(to),
            _ => None,
        });
        successor.expect(&moves).to_owned()
    };
    let successor = successor_in_moves();

    // The journal ends with its speaker, and the event remains.
    let on_node = format!("--field-selector=spec.nodeName={successor}");
    let speakers = "--selector=app.kubernetes.io/component=speaker";
    stage.cluster.kubectl(&["delete", "pod", "--namespace", NAMESPACE, speakers, &on_node]).unwrap();
    stage.speakers_are_whole();
    assert_eq!(successor_in_moves(), successor);
}
