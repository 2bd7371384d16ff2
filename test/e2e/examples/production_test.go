package examples

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/test/testkit/manual"
)

// productionScript starts a cluster that breaks the checklist's rules, and corrects one rule at a
// time. "fails HEADING" and "passes HEADING" run the commands under that heading of the page.
const productionScript = `
set -e
export PATH="$PWD/bin:$PATH" TMPDIR=$PWD MULTIRAFT_ADDR=127.0.0.1:7071,127.0.0.1:7072,127.0.0.1:7073

check() { bash -e "$1.sh" > output 2> errors; }
fails() {
  if check "$1"; then echo "the check $1 passed, want a failure"; cat output errors; exit 1; fi
}
passes() {
  local deadline=$((SECONDS + 60))
  until check "$1"; do
    [ $SECONDS -lt $deadline ] || { echo "the check $1 failed"; cat output errors; exit 1; }
    sleep 0.2
  done
}
printed() { grep -q "$1" output || { echo "the output lacks $1"; cat output errors; exit 1; }; }

# With an argument, each node gets a rack of its own.
start_nodes() {
  pids=
  for i in 1 2 3; do
    multiraftd start --node-id $i --data-dir data-$i ${1:+--rack zone-$i} \
      --bootstrap 1=127.0.0.1:7081,2=127.0.0.1:7082,3=127.0.0.1:7083 \
      --client-addr 127.0.0.1:$((7070 + i)) --peer-addr 127.0.0.1:$((7080 + i)) \
      --kafka-addr 127.0.0.1:$((9091 + i)) \
      --client-tls-cert certs/node-$i.crt --client-tls-key certs/node-$i.key --client-tls-ca certs/ca.crt \
      --peer-tls-cert certs/node-$i.crt --peer-tls-key certs/node-$i.key --peer-tls-ca certs/ca.crt \
      --admins User:root --user root --password-file root.pw >> node-$i.log 2>&1 &
    pids="$pids $!"
  done
  passes Health
}
stop_nodes() { kill $pids; wait $pids; }

umask 077
mrctl cert ca certs
for i in 1 2 3; do mrctl cert node certs $i 127.0.0.1 localhost; done
echo password-of-root > root.pw
fails 'CA key'; mv certs/ca.key .; passes 'CA key'

export MULTIRAFT_TLS_CA=certs/ca.crt MULTIRAFT_USER=root MULTIRAFT_PASSWORD_FILE=root.pw
start_nodes
fails Zones; printed false
stop_nodes; start_nodes with-racks
passes Zones; printed true

mrctl topic create orders --replicas 1 --retention 7d
mrctl topic create prices --config cleanup.policy=compact
fails Replicas; printed false
mrctl topic alter orders --replicas 3
passes Replicas; printed true
passes Retention; printed prices
if grep orders output; then echo 'a topic with a retention limit is listed'; exit 1; fi

fails 'Logins and ACLs'; printed false
mrctl cluster authentication required
passes 'Logins and ACLs'; printed true

mrctl user create shop --write orders --generate > shop.pw
mrctl quota set --for-user shop producer_byte_rate=1MB
passes Users; printed User:shop

echo 'order 1' | mrctl produce orders
fails Backups; mrctl backup backups; passes Backups; printed SAME

passes Health
stop_nodes
`

// TestProductionChecksFindMistakes runs the commands of docs/production.md before and after each
// mistake is corrected.
func TestProductionChecksFindMistakes(t *testing.T) {
	w := newWorkspace(t)
	testkit.Must(t, os.Symlink(w.binDir, filepath.Join(w.dir, "bin")))
	base, err := localcluster.FreePorts(portCount)
	testkit.Must(t, err)

	localPaths := strings.NewReplacer("/etc/multiraftd/ca", "certs", "/var/backups/multiraftd", "backups")
	page := localPaths.Replace(readFile(t, "docs/production.md"))
	headings := []string{"CA key", "Zones", "Replicas", "Retention", "Logins and ACLs", "Users", "Backups", "Health"}
	if got, want := strings.Count(page, "```sh"), len(headings); got != want {
		t.Fatalf("the page has %d blocks of commands, want %d", got, want)
	}

	for _, heading := range headings {
		commands := manual.Page(page).Blocks(t, heading, "sh", 1)[0]
		testkit.Must(t, os.WriteFile(filepath.Join(w.dir, heading+".sh"), []byte(commands), 0o600))
	}

	runScript(t, w.dir, movePorts(t, productionScript, base))
}
