package copyplan

// Route is a way in which topics reach a cluster.
type Route int

// The routes.
const (
	FullRestore    Route = iota // mrctl restore
	TopicRestore                // mrctl restore --topic
	RenamedRestore              // mrctl restore --topic --as
	RestoreUntil                // mrctl restore --until
	BucketRestore               // mrctl restore --from-remote
	Mirror                      // mrctl mirror run, then mrctl mirror promote
	Undelete                    // mrctl topic undelete
	RouteCount
)

// Treatment is what a route does with a kind of state.
type Treatment int

// The treatments. The zero value marks a missing cell.
const (
	// Copied means that clients observe what they observed at the source, or that the command is refused.
	Copied Treatment = iota + 1
	// Rewound is like Copied, but a consumer or worker can get records again.
	Rewound
	// Omitted means that the target keeps its own state. Row.WhyOmitted has the reason.
	Omitted
)

// Kind is a kind of state, by its name in messages.
type Kind string

// The kinds of state.
const (
	Records        Kind = "records"
	EndOffsets     Kind = "end offsets"
	RecordTimes    Kind = "record times"
	TopicSettings  Kind = "topic configs"
	Schemas        Kind = "schemas"
	Protection     Kind = "the protection of the records"
	Consumers      Kind = "committed offsets and queues"
	Queues         Kind = "queues"
	Users          Kind = "users, their ACLs and quotas"
	Defaults       Kind = "cluster-wide defaults"
	ProducerState  Kind = "producer state"
	ClusterMembers Kind = "nodes and replica placement"
	Sessions       Kind = "members of consumer groups, open transactions, and the last use of topics"
	Administration Kind = "deleted topics, and the state of administrative commands"
)

// Row describes one kind of state.
type Row struct {
	Kind Kind
	// Flag gives up the state. It is empty if no command can be refused for this kind.
	Flag string
	// Routes is indexed by Route.
	Routes     [RouteCount]Treatment
	WhyOmitted string
}

var copiedByAll = [RouteCount]Treatment{Copied, Copied, Copied, Copied, Copied, Copied, Copied}

var omittedByAll = [RouteCount]Treatment{Omitted, Omitted, Omitted, Omitted, Omitted, Omitted, Omitted}

// Table has a row for each kind of state. A test assigns everything that the state machines store to a
// row, and the property test in test/e2e/copies checks the cells.
var Table = []Row{
	{Kind: Records, Flag: "--skip-damaged", Routes: copiedByAll},
	{Kind: EndOffsets, Routes: copiedByAll},
	{Kind: RecordTimes, Flag: "--no-record-times", Routes: copiedByAll},
	{Kind: TopicSettings, Flag: "--no-settings", Routes: copiedByAll},
	{Kind: Schemas, Flag: "--no-schemas", Routes: copiedByAll},
	{Kind: Protection, Flag: "--no-protection", Routes: copiedByAll},
	{
		Kind: Consumers, Flag: "--no-consumers",
		Routes: [RouteCount]Treatment{Copied, Copied, Copied, Rewound, Rewound, Rewound, Copied},
	},
	{
		Kind: Queues, Flag: "--no-queues",
		Routes: [RouteCount]Treatment{Copied, Copied, Copied, Rewound, Rewound, Rewound, Copied},
	},
	{
		Kind: Users, Flag: "--users none",
		Routes:     [RouteCount]Treatment{Copied, Omitted, Omitted, Copied, Omitted, Omitted, Copied},
		WhyOmitted: "they belong to the whole cluster, and only a backup has their credentials",
	},
	{
		Kind: Defaults, Flag: "--no-defaults",
		Routes: [RouteCount]Treatment{Copied, Omitted, Omitted, Copied, Copied, Omitted, Copied},
		WhyOmitted: "they would change the target's other topics and consumer groups; a copied topic keeps the " +
			"values that it has inherited, and mrctl mirror check lists the defaults that differ",
	},
	{
		Kind:       ProducerState,
		Routes:     [RouteCount]Treatment{Omitted, Omitted, Omitted, Omitted, Omitted, Omitted, Copied},
		WhyOmitted: "the target assigns its own producer IDs, and only committed records are copied",
	},
	{
		Kind:       ClusterMembers,
		Routes:     [RouteCount]Treatment{Omitted, Omitted, Omitted, Omitted, Omitted, Omitted, Copied},
		WhyOmitted: "the target has its own nodes",
	},
	{
		Kind: Sessions, Routes: omittedByAll,
		WhyOmitted: "they belong to running clients, which join or begin again",
	},
	{
		Kind: Administration, Routes: omittedByAll,
		WhyOmitted: "they describe one cluster's own upgrades, mirrors, restores, deletions and bucket",
	},
}

// Row returns the zero Row for a kind that Table lacks.
func (k Kind) Row() Row {
	for _, row := range Table {
		if row.Kind == k {
			return row
		}
	}
	return Row{}
}
