package layers

import (
	"os"
	"testing"
)

const module = "github.com/multiraftd/multiraftd"

// Limits of house style; generated code is exempt.
const (
	functionLinesMax = 70
	fileLinesMax     = 500
)

// topLevel is everything that may stand at the top of the project (docs/design.md has their sentences).
var topLevel = words(`go.mod go.sum Makefile README.md LICENSE CONTRIBUTING.md .ci .git .gitignore bin dist
	proto actors router raftcore transport node client cmd internal deploy docs test`)

// badNames say nothing about what a package is for.
var badNames = words("util utils common base types helper helpers misc shared lib")

// room says which packages of ours the packages at `at` may import. "x/..." is x and all below it. The first
// line that matches a package counts; a package without a line is a finding.
type room struct {
	at    string
	ours  string // in any file
	tests string // in addition, in test files
}

// everyTest lists the packages that all test files may import.
var everyTest = words("test/testkit test/ports")

var rooms = []room{
	{at: "proto/...", ours: "proto/..."},
	{at: "internal/topicdefaults", ours: ""},
	{at: "raftcore", ours: "proto/...", tests: "raftcore/..."},
	{at: "raftcore/measure", ours: ""},
	{at: "raftcore/store", ours: "raftcore raftcore/measure raftcore/store/journal proto/..."},
	{at: "raftcore/store/journal", ours: ""}, // of keys and groups it knows nothing
	{at: "raftcore/partition", ours: "raftcore raftcore/store proto/..."},
	{at: "raftcore/acl", ours: ""},
	{at: "raftcore/metadata", ours: "raftcore raftcore/acl raftcore/store proto/..."},
	{at: "raftcore/coordinator", ours: "raftcore raftcore/store proto/..."},
	{at: "raftcore/recovery", ours: "raftcore raftcore/store raftcore/metadata raftcore/partition raftcore/coordinator proto/..."},
	{at: "actors", ours: "raftcore/... proto/...", tests: "test/rot"},
	{at: "transport", ours: "proto/... raftcore/measure transport/dial transport/guard transport/tlsfiles", tests: "transport/guard/guardtest transport/tlsfiles/issue"}, // measure: it counts like every room; of Raft it knows nothing
	{at: "transport/packing", ours: "", tests: "proto/..."},
	{at: "transport/dial", ours: "transport/packing"}, // how nodes are reached, whoever calls: below all that do
	// In front of both servers of a node, so below both rooms that have one.
	{at: "transport/guard", ours: "transport/packing", tests: "proto/... transport/guard/guardtest transport/tlsfiles/issue"},
	{at: "transport/guard/guardtest", ours: ""}, // a client for tests only
	// Certificates are the same affair on peer and client addresses, and for the tools.
	{at: "transport/tlsfiles", ours: "", tests: "transport/tlsfiles/issue"},
	{at: "transport/tlsfiles/issue", ours: "transport/tlsfiles"},
	{at: "router", ours: "actors router/api router/dispatch", tests: "raftcore/... proto/..."}, // names for programs that import them
	{at: "router/reason", ours: ""},
	{at: "router/access", ours: "raftcore raftcore/measure raftcore/acl raftcore/metadata proto/...", tests: "raftcore/store"},
	{at: "router/tokens", ours: "", tests: "proto/decodetest"}, // others' log-ins: it knows none of ours
	{at: "router/outgoing", ours: "raftcore/store transport/packing"},
	{at: "router/settings", ours: "raftcore/metadata proto/..."},
	{at: "router/dispatch", ours: "router/reason actors raftcore/... proto/... transport/guard"}, // guard: its counters
	{at: "router/internal/flow", ours: "router/access router/dispatch router/reason actors transport/guard"},
	{at: "router/internal/health", ours: "raftcore raftcore/metadata proto/..."},
	{at: "router/internal/lag", ours: "router/internal/health router/dispatch actors raftcore/... proto/..."},
	{at: "router/broker", ours: "router/internal/... router/access router/outgoing router/dispatch router/reason router/settings actors raftcore/... proto/... transport/guard"},
	{at: "router/api", ours: "router/broker router/internal/flow router/internal/lag router/access router/outgoing router/dispatch router/reason actors raftcore/... proto/... transport/dial transport/guard transport/packing transport/tlsfiles", tests: "transport transport/guard/guardtest transport/tlsfiles/issue"},
	{at: "router/kafka", ours: "internal/topicdefaults router/access router/outgoing router/broker router/reason router/settings router/tokens raftcore/... proto/... transport/guard transport/tlsfiles", tests: "node client client/backup transport/tlsfiles/issue test/testkit/nodes"}, // backup: consumers go on after a restore
	{at: "node/console", ours: "internal/topicdefaults proto/... raftcore raftcore/metadata raftcore/acl router/access router/api", tests: "node client transport/tlsfiles/issue test/testkit/nodes"},
	{at: "node", ours: "proto/... raftcore/... actors router/... transport transport/dial transport/guard transport/tlsfiles node/tracing node/httpapi node/console", tests: "test/rot client client/backup transport/guard/guardtest transport/tlsfiles/issue"},
	{at: "node/tracing", ours: "proto/..."},
	{at: "node/httpapi", ours: "proto/...", tests: "node client raftcore test/testkit/nodes"},
	{at: "client", ours: "proto/... transport/dial", tests: "node raftcore client/clienttest"}, // an Example starts a node, whose ids are raftcore's
	{at: "client/backup", ours: "client proto/...", tests: "client/clienttest"},
	{at: "client/backup/bucket", ours: "client/backup"},
	{at: "client/clienttest", ours: "proto/..."}, // a fake server, for tests only
	// What the programs share about command lines: it knows nothing of a cluster.
	{at: "cmd/internal/cliutil", ours: ""},
	{at: "cmd/internal/buildinfo", ours: ""},
	{at: "cmd/internal/mangen", ours: ""}, // pages from commands, whoever's
	{at: "cmd/multiraftd", ours: "cmd/internal/cliutil cmd/internal/buildinfo cmd/internal/mangen proto/... raftcore/... actors transport transport/tlsfiles transport/tlsfiles/issue node node/tracing", tests: "client client/backup cmd/... test/localcluster"},
	{at: "cmd/mrctl", ours: "internal/topicdefaults cmd/internal/cliutil cmd/internal/buildinfo cmd/internal/mangen proto/... client client/backup client/backup/bucket node/tracing transport/tlsfiles transport/tlsfiles/issue", tests: "node client/clienttest test/testkit/nodes"},
	{at: "cmd/mrbench", ours: "cmd/internal/cliutil cmd/internal/buildinfo cmd/internal/mangen proto/... client cmd/mrbench/load transport/tlsfiles", tests: "node client/clienttest"},
	{at: "cmd/mrbench/load", ours: "", tests: "proto/recordbatch"}, // puts the same load on other systems too: knows none
	{at: "test/sim", ours: "proto/... raftcore/... actors router/... transport node client test/sim/... test/v2/..."},
	{at: "test/ports", ours: ""},
	{at: "test/testkit", ours: "test/ports"}, // no product code, so that every package's tests can import it
	{at: "test/testkit/nodes", ours: "client node raftcore raftcore/store test/testkit"},
	{at: "test/rot", ours: "raftcore raftcore/store"}, // a store, for the tests of all that work on one
	{at: "test/sim/planted", ours: ""},
	{at: "test/sim/history", ours: ""},                                   // judges what clients saw: must not share a mistake with our code
	{at: "test/v2/partition", ours: "raftcore raftcore/store proto/..."}, // the machines of an earlier build, which the simulator runs
	{at: "test/v2/metadata", ours: "raftcore raftcore/store proto/..."},
	{at: "test/layers", ours: "", tests: "proto/..."},
	{at: "test/programs", ours: ""},               // programs of others import what they are promised
	{at: "test/localcluster", ours: "test/ports"}, // starts binaries: needs none of our code, so that it tests all of it
	{at: "test/demo", ours: "test/localcluster"},
	{at: "test/jaeger", ours: "test/localcluster"},
	{at: "test/kafka", ours: "test/localcluster"},
	{at: "test/upgrade", ours: "test/localcluster"},
	{at: "test/trial", ours: "test/localcluster"},
	{at: "test/bench", ours: "test/localcluster test/trial"},
	{at: "test/apachekafka", ours: "test/localcluster"},
	{at: "test/peers", ours: "test/apachekafka test/localcluster test/trial"},
	{at: "test/manifests", ours: "", tests: "test/localcluster"},
	{at: "test/prometheus", ours: "", tests: "test/localcluster"},
	{at: "test/protocol", ours: "", tests: "test/localcluster"},
	{at: "test/systemd", ours: "", tests: "test/localcluster"},
	{at: "test/page", ours: "", tests: "client proto/... test/localcluster test/page/browser"},
	{at: "test/page/browser", ours: ""},
	{at: "test/packages", ours: ""}, // what is installed, by what is shipped
	{at: "test/flood", ours: "proto/... transport/guard/guardtest"},
	{at: "test/chaos", ours: "test/localcluster"},
	{at: "test/objectstore", ours: "", tests: "test/localcluster"},
	{at: "test/idle", ours: ""}, // clients of others
}

// fence says that an import path, or what lies below it, is found in some places only. Test files are exempt
// unless tests is true.
type fence struct {
	imports string
	only    string // places that may: directories ("x/..." with all below) or files ("x/name*.go")
	tests   bool
	because string
}

var fences = []fence{
	{imports: "github.com/asynkron/protoactor-go/...", only: "actors router/dispatch node test/sim", tests: true,
		because: "the rest must not know that there are actors"},
	{imports: "go.etcd.io/raft/v3/...", only: "raftcore/... actors", tests: true,
		because: "Raft is raftcore's business; actors pass raftpb messages on"},
	{imports: "github.com/cockroachdb/pebble/v2/...", only: "raftcore/store/pebble*.go raftcore/store/damage.go node", // damage.go tells Pebble's checksums from other errors
		because: "store is the only room that touches disk; node may hand it a file system"},
	{imports: "go.opentelemetry.io/otel/...", only: "node/...", tests: true,
		because: "the rooms have a narrow tracer of their own, which the simulator leaves out"},
	{imports: "github.com/twmb/franz-go/...", only: "router/kafka proto/consumerprotocol test/chaos test/idle", // test: whose clients are others' programs
		because: "the rest must not know Kafka's requests and codes"},
	{imports: "github.com/minio/minio-go/v7/...", only: "client/backup/bucket",
		because: "who imports client/backup for folders gets no object stores with it"},
	{imports: "google.golang.org/grpc/...", only: "proto/... transport/... router router/api router/outgoing node/... client/... cmd/... test/flood",
		because: "the core and the actors know nothing of RPC"},
}

// pure says that the files at a place have no go statement, import none of these and use none of those. Test
// files are exempt.
type pure struct {
	at      string // directories and file patterns, as in fence.only
	except  string // files in them that the rule does not bind, each with its reason in because
	imports string
	calls   string
	because string
}

const clocks = "time.Now time.Since time.Until time.Sleep time.After time.AfterFunc time.Tick time.NewTimer time.NewTicker"

var purities = []pure{
	{at: "raftcore raftcore/measure raftcore/partition raftcore/metadata raftcore/acl raftcore/coordinator raftcore/recovery",
		imports: "time os net/... sync log/... context math/rand/... crypto/rand io/fs",
		because: "the core and the machines take messages and ticks and return effects, nothing else"},
	{at: "raftcore/store raftcore/store/journal", except: "raftcore/store/pebble*.go", // Pebble is the disk
		imports: "time os net/... log/... context math/rand/... crypto/rand",
		calls:   clocks,
		because: "key layout, log and in-memory store run in the simulator"},
	{at: "actors", except: "actors/steady.go", // has the process's steady time for clocks that tell only the date; the simulator's has its own
		imports: "os net/... math/rand/... crypto/rand",
		calls:   clocks,
		because: "actors run in the simulator; the node injects clock, randomness and disk"},
	{at: "router/dispatch router/reason",
		imports: "os net/... math/rand/... crypto/rand",
		calls:   clocks,
		because: "the Router actor runs in the simulator"},
	{at: "transport/outbox*.go transport/inproc*.go transport/fifo*.go transport/queue*.go transport/size*.go transport/losses*.go transport/incarnations*.go transport/course*.go transport/carried*.go",
		imports: "os net/... math/rand/... crypto/rand",
		calls:   clocks,
		because: "the envelope logic and the in-process network run in the simulator"},
	{at: "test/sim", except: "test/sim/main.go test/sim/sweep.go test/sim/selftest.go", // around the worlds: processes, files, wall time
		imports: "os net/...",
		calls:   clocks,
		because: "a world knows no time, randomness or order but what its seed gives"},
}

// bannedInTests are calls that make a test slow or a matter of luck.
var bannedInTests = words("time.Sleep")

func TestTheRoomsKeepToTheirRules(t *testing.T) {
	tree, err := load(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	if len(tree.files) < 10 {
		t.Fatalf("only %d files found: is this the project's tree?", len(tree.files))
	}
	for _, finding := range check(tree) {
		t.Error(finding)
	}
}
