package layers

import (
	"os"
	"testing"
)

const modulePath = "github.com/multiraftd/multiraftd"

// allowedRootEntries lists the names allowed in the project's root directory.
// docs/internals/design.md describes them.
var allowedRootEntries = splitWords(
	`go.mod go.sum Makefile README.md CHANGELOG.md LICENSE CONTRIBUTING.md SECURITY.md .ci .git .github .gitignore
	.git-blame-ignore-revs .python-version bin dist proto actors router raftcore transport node client mirror registry
	cmd internal deploy docs test tools examples`)

// bannedPackageNames lists package names that are forbidden because they do not describe a purpose.
var bannedPackageNames = splitWords("util utils common base types helper helpers misc shared lib")

// dependencyRule allows a third-party import only in certain directories and files. Test files are
// exempt unless appliesToTests is true.
type dependencyRule struct {
	restrictedImports string
	allowedImporters  string // directories ("x" or "x/...") and files ("x/name.go")
	appliesToTests    bool
	reason            string
}

var dependencyRules = []dependencyRule{
	{
		restrictedImports: "github.com/asynkron/protoactor-go/...",
		allowedImporters: "actors actors/cleaner actors/controller actors/repairer " +
			"router/dispatch node test/sim",
		appliesToTests: true,
		reason:         "other packages must not depend on the actor library",
	},
	{
		restrictedImports: "go.etcd.io/raft/v3/...",
		allowedImporters:  "raftcore/... actors actors/cleaner actors/repairer",
		appliesToTests:    true,
		reason:            "only raftcore runs Raft; actors only forward raftpb messages",
	},
	{
		restrictedImports: "github.com/cockroachdb/pebble/v2/...",
		allowedImporters:  "raftcore/store/disk/... node node/internal/diskmonitor",
		reason:            "only the store accesses the disk; node may pass it a file system, and measure the disk",
	},
	{restrictedImports: "go.opentelemetry.io/otel/...", allowedImporters: "node/...", appliesToTests: true,
		reason: "other packages use a narrow tracer interface, which the simulator omits"},
	// The listed packages under test/ use franz-go as a third-party client.
	{
		restrictedImports: "github.com/twmb/franz-go/...",
		allowedImporters: "router/kafka/... proto/consumerprotocol router/broker/offsetrecords " +
			"test/kafka test/kafka/apps/harness test/chaos " +
			"test/testkit/churn test/testkit/probe test/bench/... test/registry/clients " +
			"test/kafka/survival test/kafka/diff mirror mirror/clusters mirror/copier mirror/source " +
			"internal/kafkatag examples/...",
		reason: "the rest must not know Kafka's requests and codes",
	},
	{restrictedImports: "github.com/minio/minio-go/v7/...",
		allowedImporters: "internal/objstore/s3 internal/awscredentials",
		reason:           "programs that back up to directories must not link the S3 client"},
	{restrictedImports: "github.com/Azure/azure-sdk-for-go/...", allowedImporters: "internal/objstore/azure",
		reason: "programs that back up to directories or to S3 must not link the Azure client"},
	{
		restrictedImports: "google.golang.org/grpc/...",
		allowedImporters: "proto/... transport/... router router/grpcapi router/outgoing node/... client/... cmd/... " +
			"test/bench/internal/admin test/chaos/flood test/compat/appender test/testkit/nodes",
		reason: "the core and the actors know nothing of RPC",
	},
}

// determinismRule keeps source files deterministic. It forbids go statements, bannedImports and
// bannedCalls in the files that match appliesToPaths. Test files are exempt.
type determinismRule struct {
	appliesToPaths string // directories and file patterns, as in dependencyRule.allowedImporters
	exemptFiles    string // file patterns that are exempt; a comment must give the reason
	bannedImports  string
	bannedCalls    string
	reason         string
}

const wallClockFunctions = "time.Now time.Since time.Until time.Sleep time.After time.AfterFunc time.Tick " +
	"time.NewTimer time.NewTicker"

var determinismRules = []determinismRule{
	// host.go is exempt because it parses addresses with net/netip, which does no I/O.
	{
		appliesToPaths: "raftcore raftcore/diskspace raftcore/measure raftcore/partition raftcore/compaction " +
			"raftcore/metadata raftcore/acl raftcore/coordinator raftcore/transaction raftcore/recovery " +
			"raftcore/tiering raftcore/leadership raftcore/internal/varint mirror/convert internal/safety registry",
		exemptFiles:   "raftcore/acl/host.go",
		bannedImports: "time os net/... sync log/... context math/rand/... crypto/rand io/fs",
		reason:        "the core and the machines take messages and ticks and return effects, nothing else",
	},
	{appliesToPaths: "raftcore/store raftcore/store/journal raftcore/store/runindex " +
		"raftcore/store/sealed raftcore/store/sealer raftcore/store/engine raftcore/store/internal/layout",
		bannedImports: "time os net/... log/... context math/rand/... crypto/rand",
		bannedCalls:   wallClockFunctions,
		reason:        "the log, the engine and the in-memory store run in the simulator"},
	// actors/clock.go is exempt from the ban on clocks, because it reads the process's monotonic
	// clock. The simulator never runs that code, because it supplies its own monotonic time.
	{appliesToPaths: "actors actors/cleaner actors/controller actors/recent actors/repairer",
		exemptFiles:   "actors/clock.go",
		bannedImports: "os net/... math/rand/... crypto/rand",
		bannedCalls:   wallClockFunctions,
		reason:        "actors run in the simulator; the node injects clock, randomness and disk"},
	{appliesToPaths: "router/dispatch router/outcome router/reason",
		bannedImports: "os net/... math/rand/... crypto/rand",
		bannedCalls:   wallClockFunctions,
		reason:        "the Router actor runs in the simulator"},
	{
		appliesToPaths: "transport/fifo.go transport/frame_decode.go transport/frame_encode.go " +
			"transport/incarnations.go transport/inproc.go transport/inproc_codec.go " +
			"transport/inproc_snapshot.go transport/losses.go transport/outbox.go transport/queue.go " +
			"transport/size.go transport/snapshot_transfer.go transport/traces.go " +
			"transport/wire_reader.go",
		bannedImports: "os net/... math/rand/... crypto/rand",
		bannedCalls:   wallClockFunctions,
		reason:        "the envelope logic and the in-process network run in the simulator",
	},
	// test/sim/main.go is exempt. It runs outside the simulated cluster, and uses processes, files
	// and wall time.
	{appliesToPaths: "test/sim", exemptFiles: "test/sim/main.go",
		bannedImports: "os net/...",
		bannedCalls:   wallClockFunctions,
		reason:        "time, randomness and order in a simulation must come from its seed"},
}

// callsBannedInTests lists calls that make a test slow or flaky.
var callsBannedInTests = splitWords("time.Sleep")

func TestSourceFollowsStructureRules(t *testing.T) {
	tree, err := loadTree(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	if len(tree.files) < 10 {
		t.Fatalf("only %d files found: is this the project's tree?", len(tree.files))
	}

	for _, finding := range findStructureViolations(tree) {
		t.Errorf("rule violation: %s", finding)
	}
}
