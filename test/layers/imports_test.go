package layers

// importRule restricts the imports of the packages that match packagePattern. The pattern "x/..."
// matches x and all packages below it. The first matching rule applies, and every package must
// match a rule.
type importRule struct {
	packagePattern     string
	allowedImports     string // project packages that every file may import
	allowedTestImports string // additional project packages that test files may import
}

// importsAllowedEverywhere lists the packages that all files may import.
var importsAllowedEverywhere = splitWords(
	"internal/aclspec internal/namecheck internal/queuecontrol internal/quote internal/units raftcore/diskspace")

// importsAllowedInAllTests lists the packages that all test files may import.
var importsAllowedInAllTests = splitWords("test/testkit test/testkit/zstdinit test/testkit/ports")

// kafkaFeatureImports lists what every package of Kafka request handlers may import. These packages
// must not import each other.
const kafkaFeatureImports = "proto/... raftcore/... router/access router/broker router/internal/audit " +
	"router/reason router/kafka/internal/handler router/kafka/internal/handler router/kafka/internal/handler " +
	"router/kafka/internal/handler router/kafka/internal/handler"

var importRules = []importRule{
	{packagePattern: "proto/...", allowedImports: "proto/..."},
	{packagePattern: "internal/aclspec", allowedImports: "proto/..."},
	{packagePattern: "raftcore/insync", allowedImports: "proto/... raftcore"},
	{packagePattern: "internal/namecheck", allowedImports: ""},
	{packagePattern: "internal/quote", allowedImports: ""},
	{packagePattern: "registry", allowedImports: "registry/schema proto/recordbatch"},
	{
		packagePattern: "registry/decoding",
		allowedImports: "registry registry/schema registry/formats/... proto/recordbatch",
	},
	{packagePattern: "registry/...", allowedImports: "registry/schema registry/formats/..."},
	{packagePattern: "internal/jobjson", allowedImports: "proto/..."},
	{packagePattern: "internal/remedy", allowedImports: ""},
	{packagePattern: "internal/recordshift", allowedImports: ""},
	{packagePattern: "internal/topicdefaults", allowedImports: ""},
	{packagePattern: "internal/queuecontrol", allowedImports: "proto/..."},
	{packagePattern: "internal/units", allowedImports: ""},
	{packagePattern: "raftcore", allowedImports: "proto/...", allowedTestImports: "raftcore/..."},
	{packagePattern: "raftcore/diskspace", allowedImports: ""},
	{packagePattern: "raftcore/measure", allowedImports: ""},
	{packagePattern: "raftcore/store", allowedImports: "raftcore raftcore/measure raftcore/store/... proto/..."},
	{packagePattern: "raftcore/store/diskbudget", allowedImports: ""},
	// The journal (append-only files of Raft entries) must not depend on the store's key format or
	// on Raft groups.
	{packagePattern: "raftcore/store/journal", allowedImports: "raftcore/store/diskbudget"},
	{packagePattern: "raftcore/transaction", allowedImports: "raftcore raftcore/store proto/..."},
	{packagePattern: "raftcore/share", allowedImports: "raftcore raftcore/store proto/recordbatch"},
	{
		packagePattern: "raftcore/partition",
		allowedImports: "raftcore raftcore/share raftcore/store raftcore/transaction proto/...",
	},
	{
		packagePattern: "raftcore/compaction",
		allowedImports: "raftcore raftcore/store raftcore/partition raftcore/metadata raftcore/transaction proto/...",
	},
	{packagePattern: "raftcore/acl", allowedImports: ""},
	{packagePattern: "raftcore/metadata", allowedImports: "raftcore/share " +
		"raftcore raftcore/acl raftcore/store proto/..."},
	{packagePattern: "raftcore/rebalance", allowedImports: "raftcore raftcore/metadata proto/..."},
	{packagePattern: "raftcore/coordinator", allowedImports: "raftcore raftcore/store raftcore/transaction proto/..."},
	{
		packagePattern: "raftcore/recovery",
		allowedImports: "raftcore raftcore/store raftcore/metadata raftcore/partition raftcore/coordinator " +
			"raftcore/transaction proto/...",
	},
	{packagePattern: "actors", allowedImports: "raftcore/... proto/...", allowedTestImports: "test/testkit/rot"},
	{
		packagePattern:     "actors/controller",
		allowedImports:     "actors internal/remedy raftcore raftcore/metadata raftcore/rebalance proto/...",
		allowedTestImports: "raftcore/store",
	},
	{
		packagePattern:     "actors/cleaner",
		allowedImports:     "actors raftcore raftcore/compaction raftcore/store",
		allowedTestImports: "raftcore/partition proto/...",
	},
	{
		packagePattern: "mirror",
		allowedImports: "mirror/... client router/settings raftcore raftcore/compaction raftcore/metadata " +
			"raftcore/diskspace internal/topicdefaults " +
			"raftcore/acl raftcore/coordinator proto/...",
		allowedTestImports: "node client/backup raftcore/partition raftcore/recovery raftcore/store test/testkit/nodes",
	},
	{packagePattern: "internal/safety", allowedImports: "proto/..."},
	{packagePattern: "mirror/convert", allowedImports: "proto/..."},
	{packagePattern: "mirror/source", allowedImports: "", allowedTestImports: "transport/tlsfiles/issue"},
	{packagePattern: "actors/repairer",
		allowedImports: "actors raftcore raftcore/store raftcore/store/diskbudget proto/..."},
	// The transport uses raftcore/measure only for metrics, and does not depend on Raft.
	{
		packagePattern: "transport",
		allowedImports: "proto/... raftcore/measure transport/dial transport/guard transport/packing " +
			"transport/tlsfiles",
		allowedTestImports: "transport/guard/guardtest transport/tlsfiles/issue",
	},
	{packagePattern: "transport/packing", allowedImports: "", allowedTestImports: "proto/..."},
	{packagePattern: "transport/dial", allowedImports: "transport/packing"}, // shared by all code that dials nodes
	// Both the peer server and the client server use package guard for connection limits, so guard
	// must not import either server.
	{
		packagePattern:     "transport/guard",
		allowedImports:     "transport/packing",
		allowedTestImports: "proto/... transport/guard/guardtest transport/tlsfiles/issue",
	},
	{packagePattern: "transport/guard/guardtest", allowedImports: ""}, // a client for tests only
	// The peer server, the client server and the command-line tools share the certificate code.
	{packagePattern: "transport/tlsfiles", allowedImports: "", allowedTestImports: "transport/tlsfiles/issue"},
	{packagePattern: "transport/tlsfiles/issue", allowedImports: "transport/tlsfiles"},
	// Package router holds only aliases, which programs outside this module import.
	{
		packagePattern:     "router",
		allowedImports:     "actors router/api router/dispatch",
		allowedTestImports: "raftcore/... proto/...",
	},
	{packagePattern: "router/reason", allowedImports: ""},
	{
		packagePattern:     "router/access",
		allowedImports:     "raftcore raftcore/measure raftcore/acl raftcore/metadata proto/...",
		allowedTestImports: "raftcore/store",
	},
	// Package tokens verifies third-party JWTs, independently of the cluster's users.
	{packagePattern: "router/tokens", allowedImports: "", allowedTestImports: "proto/decodetest"},
	{packagePattern: "router/outgoing", allowedImports: "raftcore/store transport/packing"},
	{packagePattern: "router/settings", allowedImports: "raftcore raftcore/compaction raftcore/metadata proto/..."},
	// Package dispatch imports transport/guard only to read that package's metric counters.
	{
		packagePattern: "router/dispatch",
		allowedImports: "actors/cleaner actors/controller actors/repairer router/reason actors raftcore/... " +
			"proto/... transport/guard",
	},
	{
		packagePattern: "router/outcome",
		allowedImports: "actors raftcore/coordinator raftcore/share raftcore/transaction " +
			"router/dispatch router/reason",
	},
	{
		packagePattern: "router/internal/audit",
		allowedImports: "raftcore/share " +
			"router/access router/reason router/settings raftcore/acl raftcore/metadata proto/...",
		allowedTestImports: "router/internal/rpcs",
	},
	{
		packagePattern: "router/internal/rpcs",
		allowedImports: "router/internal/audit router/access router/reason raftcore/acl raftcore/metadata proto/...",
	},
	{
		packagePattern: "router/internal/flow",
		allowedImports: "router/access router/dispatch router/reason actors transport/guard",
	},
	{
		packagePattern: "router/internal/health",
		allowedImports: "raftcore/partition raftcore/share " +
			"raftcore/insync internal/safety internal/remedy raftcore raftcore/acl raftcore/metadata proto/...",
	},
	{
		packagePattern: "router/internal/lag",
		allowedImports: "router/internal/health router/dispatch actors raftcore/... proto/...",
	},
	{
		packagePattern: "router/internal/tailcache",
		allowedImports: "actors raftcore raftcore/partition proto/recordbatch",
	},
	{
		packagePattern: "router/internal/admin",
		allowedImports: "actors internal/quote router/access router/dispatch router/internal/audit " +
			"router/internal/request router/internal/flow router/internal/health " +
			"router/internal/inspect router/internal/request router/internal/request router/reason " +
			"router/internal/mirrors router/outcome router/settings raftcore/... proto/...",
	},
	{
		packagePattern: "router/internal/request",
		allowedImports: "actors router/access router/dispatch router/outcome router/reason raftcore/... proto/...",
	},
	{
		packagePattern: "router/internal/consumergroups",
		allowedImports: "actors router/access router/dispatch router/internal/request router/internal/lag " +
			"router/internal/request router/internal/request router/reason transport/guard " +
			"router/internal/mirrors raftcore/... proto/...",
	},
	{
		packagePattern: "router/internal/mirrors",
		allowedImports: "internal/topicdefaults router/dispatch router/internal/request router/internal/health " +
			"router/internal/request router/internal/request router/reason raftcore/... proto/...",
	},
	{
		packagePattern: "router/internal/queues",
		allowedImports: "actors router/access router/dispatch router/internal/request router/internal/request " +
			"router/internal/flow router/internal/request router/reason raftcore/... proto/...",
	},
	{
		packagePattern: "router/internal/queues",
		allowedImports: "router/access router/dispatch router/internal/request router/internal/consumergroups " +
			"router/internal/health router/internal/request router/internal/queues router/internal/request " +
			"router/reason raftcore/... proto/...",
	},
	{
		packagePattern: "router/internal/inspect",
		allowedImports: "actors raftcore/insync router/access router/dispatch router/internal/request " +
			"router/internal/health router/internal/lag router/internal/request " +
			"router/internal/request router/reason raftcore/... proto/...",
	},
	{
		packagePattern: "router/internal/request",
		allowedImports: "actors router/access router/dispatch router/internal/audit router/internal/request " +
			"router/internal/flow router/internal/request router/outcome router/reason raftcore/... " +
			"proto/...",
	},
	{
		packagePattern: "router/internal/request",
		allowedImports: "actors router/access router/dispatch router/internal/audit router/internal/request " +
			"router/internal/rpcs router/outcome router/reason raftcore/... proto/...",
	},
	{
		packagePattern: "router/internal/transactions",
		allowedImports: "actors router/access router/dispatch router/internal/request " +
			"router/internal/consumergroups router/internal/request router/internal/request " +
			"router/reason raftcore/... proto/...",
	},
	{
		packagePattern: "router/broker",
		allowedImports: "router/outcome router/internal/... router/access router/outgoing " +
			"router/dispatch router/reason router/settings actors raftcore/... proto/... transport/guard",
	},
	{
		packagePattern: "router/api",
		allowedImports: "router/internal/health " +
			"router/outcome router/broker router/internal/audit router/internal/flow " +
			"router/internal/lag router/access router/outgoing router/dispatch router/reason actors raftcore/... " +
			"router/internal/rpcs proto/... transport/dial transport/guard transport/packing transport/tlsfiles",
		allowedTestImports: "transport transport/guard/guardtest transport/tlsfiles/issue",
	},
	{packagePattern: "router/kafka/internal/fetchsession", allowedImports: "router/access router/broker"},
	// The tests of router/kafka import client/backup, to check that consumers resume after a
	// restore.
	{
		packagePattern: "router/kafka",
		allowedImports: "router/kafka/internal/... " +
			"router/internal/audit router/access router/outgoing router/broker router/reason " +
			"router/settings router/tokens raftcore/... proto/... transport/guard transport/packing transport/tlsfiles",
		allowedTestImports: "node client client/backup transport/tlsfiles/issue test/testkit/nodes",
	},
	{
		packagePattern: "router/kafka/internal/admin",
		allowedImports: kafkaFeatureImports + " internal/topicdefaults router/settings",
	},
	{
		packagePattern: "router/kafka/internal/groups",
		allowedImports: kafkaFeatureImports + " transport/guard",
	},
	{
		packagePattern: "router/kafka/internal/share",
		allowedImports: kafkaFeatureImports + " router/internal/request transport/guard",
	},
	// Package shareadmin is the exception: it reads the member table of package sharegroups.
	{
		packagePattern: "router/kafka/internal/share",
		allowedImports: kafkaFeatureImports + " router/kafka/internal/share",
	},
	{
		packagePattern: "router/kafka/internal/txn",
		allowedImports: kafkaFeatureImports + " actors router/outcome",
	},
	{
		packagePattern: "router/kafka/internal/handler",
		allowedImports: "raftcore/... router/access router/internal/audit router/kafka/internal/handler",
	},
	{
		packagePattern: "router/kafka/internal/handler",
		allowedImports: "proto/... raftcore/... router/access router/broker router/kafka/internal/handler " +
			"router/kafka/internal/handler",
	},
	{
		packagePattern: "router/kafka/internal/handler",
		allowedImports: "proto/... raftcore/... internal/topicdefaults router/broker router/settings " +
			"router/kafka/internal/handler",
	},
	{
		packagePattern: "router/kafka/internal/handler",
		allowedImports: "raftcore/... router/access router/outcome router/reason router/kafka/internal/handler",
	},
	{packagePattern: "router/kafka/internal/handler", allowedImports: ""},
	{packagePattern: "router/kafka/internal/redirect", allowedImports: ""},
	{packagePattern: "router/kafka/internal/stuckclient", allowedImports: ""},
	{
		packagePattern: "node/console",
		allowedImports: "internal/recordshift internal/topicdefaults proto/... " +
			"registry/... node/internal/bodybudget node/internal/registryapi " +
			"raftcore raftcore/compaction raftcore/metadata raftcore/acl router/access router/api router/settings",
		allowedTestImports: "node client transport/tlsfiles/issue test/testkit/nodes",
	},
	{
		packagePattern: "node",
		allowedImports: "proto/... raftcore/... actors router/... registry/... node/internal/registryapi " +
			"transport transport/dial transport/guard transport/tlsfiles node/tracing node/httpapi node/console " +
			"node/internal/workers node/internal/rollout node/internal/hostcheck node/internal/discovery " +
			"node/internal/bodybudget",
		allowedTestImports: "test/testkit/rot client client/backup transport/guard/guardtest transport/tlsfiles/issue",
	},
	{
		packagePattern: "node/internal/registryapi",
		allowedImports: "registry registry/decoding registry/schema " +
			"internal/topicdefaults node/internal/bodybudget proto/... raftcore " +
			"raftcore/acl raftcore/metadata raftcore/recovery router/access router/reason",
		allowedTestImports: "registry/formats",
	},
	{packagePattern: "node/internal/bodybudget", allowedImports: ""},
	{packagePattern: "node/internal/workers", allowedImports: ""},
	{
		packagePattern:     "node/internal/rollout",
		allowedImports:     "raftcore/insync proto/... raftcore raftcore/metadata",
		allowedTestImports: "raftcore/store",
	},
	{packagePattern: "node/internal/hostcheck", allowedImports: ""},
	{packagePattern: "node/internal/discovery", allowedImports: ""},
	{packagePattern: "node/tracing", allowedImports: "proto/..."},
	{
		packagePattern:     "node/httpapi",
		allowedImports:     "internal/jobjson node/internal/bodybudget proto/...",
		allowedTestImports: "node client raftcore test/testkit/nodes",
	},
	// The tests of package client may import node and raftcore, because an example starts a node,
	// and a node's configuration uses raftcore's ID types.
	{
		packagePattern:     "client",
		allowedImports:     "proto/... transport/dial",
		allowedTestImports: "node raftcore raftcore/store client/clienttest test/testkit/nodes",
	},
	{packagePattern: "client/backup", allowedImports: "client proto/...", allowedTestImports: "client/clienttest"},
	{packagePattern: "client/backup/bucket", allowedImports: "client/backup"},
	{packagePattern: "client/clienttest", allowedImports: "proto/..."}, // a fake server for tests only
	// The shared command-line helpers do not depend on cluster code.
	{packagePattern: "cmd/internal/cliutil", allowedImports: ""},
	{packagePattern: "cmd/internal/buildinfo", allowedImports: ""},
	{packagePattern: "cmd/internal/mangen", allowedImports: ""}, // generates man pages for any command
	{
		packagePattern: "cmd/multiraftd",
		allowedImports: "cmd/internal/cliutil cmd/internal/buildinfo cmd/internal/mangen proto/... raftcore/... " +
			"actors transport transport/tlsfiles transport/tlsfiles/issue node node/tracing",
		allowedTestImports: "client client/backup cmd/... test/testkit/localcluster test/testkit/nodes",
	},
	{
		packagePattern: "cmd/mrctl",
		allowedImports: "cmd/mrctl/internal/... " +
			"cmd/internal/cliutil cmd/internal/buildinfo cmd/internal/mangen client",
		allowedTestImports: "proto/... node raftcore/share client/backup client/clienttest transport/tlsfiles " +
			"transport/tlsfiles/issue test/testkit/nodes",
	},
	{packagePattern: "cmd/mrctl/internal/output", allowedImports: "proto/..."},
	{packagePattern: "cmd/mrctl/internal/flagvalue", allowedImports: "cmd/internal/cliutil client"},
	{
		packagePattern: "cmd/mrctl/internal/cli",
		allowedImports: "cmd/mrctl/internal/output cmd/internal/cliutil internal/topicdefaults client " +
			"transport/tlsfiles",
	},
	// Package apply validates a file without a cluster, with the code that the nodes use.
	{
		packagePattern: "cmd/mrctl/internal/apply",
		allowedImports: "cmd/mrctl/internal/cli cmd/mrctl/internal/flagvalue cmd/mrctl/internal/output " +
			"internal/topicdefaults cmd/internal/cliutil proto/... client " +
			"raftcore raftcore/acl raftcore/compaction raftcore/metadata router/settings",
		allowedTestImports: "node test/testkit/nodes",
	},
	{
		packagePattern: "cmd/mrctl/internal/kubernetes",
		allowedImports: "cmd/mrctl/internal/apply cmd/mrctl/internal/cli cmd/internal/cliutil client proto/...",
	},
	// The other mrctl subcommand packages share cli, flagvalue and output, and never import each
	// other.
	{
		packagePattern: "cmd/mrctl/internal/mirror",
		allowedImports: "cmd/mrctl/internal/cli cmd/mrctl/internal/flagvalue cmd/mrctl/internal/output " +
			"cmd/internal/cliutil mirror/... client proto/...",
	},
	{
		packagePattern: "cmd/mrctl/internal/...",
		allowedImports: "cmd/mrctl/internal/cli cmd/mrctl/internal/flagvalue cmd/mrctl/internal/output " +
			"cmd/mrctl/internal/registryclient internal/jobjson registry/... " +
			"internal/recordshift internal/topicdefaults cmd/internal/cliutil proto/... " +
			"client client/backup client/backup/bucket node/tracing transport/tlsfiles transport/tlsfiles/issue",
		allowedTestImports: "client/clienttest",
	},
	{
		packagePattern: "cmd/mrbench",
		allowedImports: "cmd/internal/cliutil cmd/internal/buildinfo cmd/internal/mangen proto/... " +
			"client cmd/mrbench/load transport/tlsfiles",
		allowedTestImports: "node client/clienttest",
	},
	// Package load also benchmarks systems other than multiraftd, so it imports no system's client.
	{packagePattern: "cmd/mrbench/load", allowedImports: "", allowedTestImports: "proto/recordbatch"},
	{
		packagePattern: "test/sim",
		allowedImports: "proto/... raftcore/... actors router/... transport node client test/sim/... " +
			"registry test/compat/v2/...",
	},
	{
		packagePattern: "test/sim/mirrored",
		allowedImports: "actors mirror/convert proto/... raftcore raftcore/coordinator raftcore/metadata " +
			"raftcore/partition raftcore/transaction",
	},
	{
		packagePattern: "test/sim/queued",
		allowedImports: "actors proto/... raftcore raftcore/metadata raftcore/partition raftcore/share " +
			"raftcore/store raftcore/transaction router/outcome",
	},
	{
		packagePattern: "test/sim/schemas",
		allowedImports: "actors registry registry/schema raftcore raftcore/partition",
	},
	{
		packagePattern:     "test/registry/clients",
		allowedTestImports: "test/testkit/apachekafka test/kafka/apps/harness test/testkit/localcluster",
	},
	{packagePattern: "test/registry/avrodiff", allowedImports: "registry/formats registry/schema"},
	{packagePattern: "test/sim/sweep", allowedImports: "test/sim/planted"},
	{packagePattern: "test/testkit/ports", allowedImports: ""},
	// Testkit imports no product code, so that every package's tests can import it.
	{packagePattern: "test/testkit", allowedImports: "test/testkit/ports test/testkit/memnet"},
	{packagePattern: "test/testkit/zstdinit", allowedImports: "proto/recordbatch"},
	{packagePattern: "test/testkit/memnet", allowedImports: ""},
	{packagePattern: "test/testkit/nodes", allowedImports: "client node raftcore raftcore/store test/testkit"},
	// A store that simulates corruption.
	{packagePattern: "test/testkit/cloudvolume", allowedImports: ""},
	{packagePattern: "test/testkit/rot", allowedImports: "raftcore raftcore/store"},
	{packagePattern: "test/sim/planted", allowedImports: ""},
	// The history checker imports no product code, so that a product bug cannot also hide in the
	// checker.
	{packagePattern: "test/sim/history", allowedImports: ""},
	// The simulator's model of compaction must not share code with the product's implementation
	// (raftcore/compaction), so that they cannot have the same bug.
	{packagePattern: "test/sim/compacted", allowedImports: "proto/... raftcore raftcore/partition raftcore/store"},
	{
		packagePattern: "test/sim/transactional",
		allowedImports: "actors proto/... raftcore raftcore/coordinator raftcore/partition raftcore/transaction",
	},
	// The simulator's checks of replica rebalancing must not share code with the product's planner
	// (raftcore/rebalance), so that they cannot have the same bug.
	{packagePattern: "test/sim/rebalancing", allowedImports: "proto/... raftcore raftcore/metadata"},
	{packagePattern: "test/sim/journaled", allowedImports: "raftcore raftcore/store raftcore/store/journal"},
	{packagePattern: "test/sim/copies", allowedImports: "proto/... actors raftcore raftcore/store"},
	// The packages under test/compat/v2 hold the state machines of an older build, which the
	// simulator runs to test rolling upgrades.
	{packagePattern: "test/compat/v2/partition", allowedImports: "raftcore raftcore/store proto/..."},
	{packagePattern: "test/compat/v2/metadata", allowedImports: "raftcore raftcore/store proto/..."},
	{packagePattern: "test/layers", allowedImports: "", allowedTestImports: "proto/..."},
	{packagePattern: "test/compat/programs", allowedImports: ""}, // tests the public API from an external module
	// Localcluster runs the binaries as black boxes, so it imports no product code.
	{packagePattern: "test/testkit/localcluster", allowedImports: "test/testkit/ports"},
	{packagePattern: "test/e2e/demo", allowedImports: "test/testkit/localcluster"},
	{packagePattern: "test/e2e/jaeger", allowedImports: "test/testkit/localcluster"},
	{packagePattern: "test/kafka", allowedImports: "test/testkit/localcluster"},
	{
		packagePattern:     "test/compat/upgrade",
		allowedImports:     "test/testkit/localcluster",
		allowedTestImports: "proto/... raftcore raftcore/partition raftcore/store",
	},
	{packagePattern: "test/bench", allowedImports: "test/bench/internal/..."},
	// The benchmarks share package harness, and never import each other.
	{
		packagePattern: "test/bench/internal/...",
		allowedImports: "test/bench/internal/harness test/testkit/apachekafka test/testkit/localcluster " +
			"test/testkit/cloudvolume cmd/mrbench/load",
	},
	{packagePattern: "test/testkit/apachekafka", allowedImports: "test/testkit/localcluster"},
	{packagePattern: "test/kafka/survival", allowedImports: "test/testkit/apachekafka test/testkit/localcluster"},
	{packagePattern: "test/kafka/diff", allowedImports: "test/testkit/apachekafka test/testkit/localcluster"},
	{
		packagePattern:     "test/kafka/mirror",
		allowedImports:     "",
		allowedTestImports: "test/testkit/apachekafka test/kafka/apps/harness test/testkit/localcluster",
	},
	{
		packagePattern:     "test/kafka/queues",
		allowedImports:     "",
		allowedTestImports: "test/testkit/apachekafka test/kafka/apps/harness test/testkit/localcluster",
	},
	{
		packagePattern:     "test/kafka/mirrormaker",
		allowedImports:     "",
		allowedTestImports: "test/testkit/apachekafka test/kafka/apps/harness test/testkit/localcluster",
	},
	{
		packagePattern:     "test/kafka/apps",
		allowedImports:     "",
		allowedTestImports: "test/kafka/apps/harness test/testkit/localcluster",
	},
	{packagePattern: "test/kafka/apps/harness", allowedImports: "test/testkit/localcluster test/testkit"},
	{packagePattern: "test/deploy/manifests", allowedImports: "", allowedTestImports: "test/testkit/localcluster"},
	{packagePattern: "test/deploy/prometheus", allowedImports: "", allowedTestImports: "test/testkit/localcluster"},
	{packagePattern: "test/e2e/protocol", allowedImports: "", allowedTestImports: "test/testkit/localcluster"},
	{packagePattern: "test/deploy/systemd", allowedImports: "", allowedTestImports: "test/testkit/localcluster"},
	{
		packagePattern:     "test/e2e/console",
		allowedImports:     "",
		allowedTestImports: "client proto/... test/testkit/localcluster test/e2e/console/browser",
	},
	{packagePattern: "test/e2e/console/browser", allowedImports: ""},
	{packagePattern: "test/deploy/packages", allowedImports: ""}, // tests the release packages by installing them
	{packagePattern: "test/chaos/flood", allowedImports: "proto/... transport/guard/guardtest"},
	{packagePattern: "test/chaos", allowedImports: "test/testkit/cloudvolume test/testkit/localcluster"},
	{packagePattern: "test/e2e/objectstore", allowedImports: "", allowedTestImports: "test/testkit/localcluster"},
}
