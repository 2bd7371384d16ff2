package node

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/node/tracing"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/tokens"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// Limits of a node, in one place. recordBytesMaxDefault < appendBytesMax <= entryBytesMax, and an entry with
// its overhead fits into a frame, which is below gRPC's maximum (rule 2); Validate checks what can be set.
const (
	recordBytesMaxDefault  = 4 << 20
	recordBytesMaxLimit    = 7 << 20
	appendBytesMax         = 8 << 20
	entryBytesMax          = 8 << 20
	electionTimeoutDefault = time.Second
	electionTimeoutMin     = 50 * time.Millisecond
	electionTimeoutMax     = time.Minute
	consumerSessionMin     = coordinator.SessionMillisMin * time.Millisecond
	consumerSessionMax     = coordinator.SessionMillisMax * time.Millisecond
	replaceAfterDefault    = 5 * time.Minute
	joinAddrsMax           = 16
	electionTicks          = 10 // ticks, and so heartbeats, per election timeout
	bootstrapNodesMax      = 5  // voters of the metadata group
)

// Config says what a node is. Fields are read once, by Start.
type Config struct {
	// ID of this node; at least 1. 0 = what the data directory says, or the cluster that an empty one joins.
	ID raftcore.NodeID
	// DataDir holds everything that the node keeps. Required, unless KV is set.
	DataDir string
	// ClientAddr, PeerAddr and HTTPAddr are what the node listens on, as host:port; port 0 = any free one.
	// HTTPAddr may be empty: no HTTP then.
	ClientAddr, PeerAddr, HTTPAddr string
	// AdvertiseClient and AdvertisePeer are what others are told; empty = what the node listens on. Required where that is
	// every address of the host, as 0.0.0.0 is.
	AdvertiseClient, AdvertisePeer string
	// KafkaAddrs are what the node listens on for Kafka's clients, as host:port; none = it serves none. AdvertiseKafka is what
	// these clients are told, pair by pair: who came in by the n-th address of one node is told the n-th of all. None = KafkaAddrs.
	KafkaAddrs, AdvertiseKafka []string
	// KafkaNoAutoCreate leaves topics uncreated that a Kafka client asks for and that there are not.
	KafkaNoAutoCreate bool
	// Bootstrap lists the nodes that found the cluster, with their peer addresses. Required on an empty data
	// directory; on any other it must be the set that the cluster was founded with, or empty.
	Bootstrap map[raftcore.NodeID]string
	// Join lists peer or client addresses of members of a cluster that exists, which gives the node its ID. On an
	// empty data directory either Join or Bootstrap is required. On any other the node looks at its peer addresses for
	// nodes that are not where they were, while it knows no leader.
	Join []string
	// ReplaceAfter is how long a node must be silent, or a replica failed, before the controller places its
	// replicas elsewhere. Shorter restores the number of replicas sooner, and copies data for nodes that would
	// have come back. 0 = 5 min, negative = never.
	ReplaceAfter time.Duration
	// Rack is where the node stands, in UTF-8: replicas of a partition are spread over racks. Empty = not told.
	Rack string
	// ElectionTimeout is how long a follower hears nothing before it campaigns (up to twice that, by lot).
	// Shorter finds dead leaders sooner and takes slow ones for dead. 0 = 1 s.
	ElectionTimeout time.Duration
	// RecordBytesMax is the largest record taken, in bytes of key, value and headers. 0 = 4 MiB.
	RecordBytesMax int
	// SnapshotBytesPerSecond bounds what the node sends, and what it receives, of snapshots: to replicas that are new
	// or whose logs have ended before the group's begins. Higher fills them sooner and leaves less to clients.
	// 0 = 64 MiB.
	SnapshotBytesPerSecond int
	// ClientConnectionsMax is how many connections ClientAddr takes; one address gets three quarters of them at most. Each
	// costs up to 128 KiB of memory and a file. 0 = as many as fit into an eighth of the memory and half of the open files.
	ClientConnectionsMax int
	// MemoryBytes is how much memory the node may use, of all that the process has: each room gets its share. Below 4 GiB it
	// takes less at once from clients and peers, and refuses the rest (OVERLOADED); more changes nothing. 0 = no limit is
	// known. Keeping Go's heap below the limit is the program's affair (debug.SetMemoryLimit).
	MemoryBytes int64
	// ClientTLS names the certificate that the node shows on its client address, and to the client addresses of other
	// nodes; with a CA, clients must show one that it has signed. The zero value is plaintext. The files may change
	// while the node runs: each handshake takes what is there.
	ClientTLS tlsfiles.Paths
	// PeerTLS is the same for the peer address, on which both sides always show a certificate: a CA is required.
	PeerTLS tlsfiles.Paths
	// Authorization has a new cluster ask who may do what, from its first moment on. In one that is there it has this node do so, whatever
	// the others do: mrctl cluster authorization is for all of them. It needs Admins.
	Authorization bool
	// Admins are principals that need no rule, as User:NAME: a user, or the common name of a client's certificate. Give all nodes the same.
	Admins []string
	// User and Password are with whom the node joins a cluster that asks. With Authorization a new cluster has that user from the beginning.
	User, Password string
	// AuditLog is a file that takes a line of JSON for each refusal, and for each change of the cluster, while rules are asked. Empty = none.
	AuditLog string
	// MetricsOpen answers /metrics to who has not logged in as well. They name topics and groups.
	MetricsOpen bool
	// OAuth says which tokens Kafka's clients may log in with, that somebody else has signed. The zero value takes none.
	OAuth tokens.Config
	// HTTPOpen serves records on HTTPAddr, and takes changes there, whoever reaches it, where no rules are asked. Otherwise that is for its own
	// host only.
	HTTPOpen bool
	// TLSOptional has all addresses with TLS take plaintext as well, and the node speak it to others that know nothing else: so a cluster
	// changes over, one node after the other. Beyond loopback it needs Insecure, as plaintext did.
	TLSOptional bool
	// Insecure allows a peer address beyond loopback without PeerTLS: whoever reaches it can speak as a node.
	Insecure bool
	// LagInterval is between two looks at how far the consumer groups are behind that the node coordinates, which metrics and health
	// go by. Why a group is behind it says after six of them. Shorter costs more where there are many groups. 0 = 10 s.
	LagInterval time.Duration
	// ConsumerSessionTimeout is how long a member of a consumer group may miss heartbeats before it is
	// removed, in groups whose partitions the coordinator assigns: those of the Go client and of Kafka's
	// consumer protocol. Give all nodes the same value, from 6 s to 30 min. 0 = 45 s.
	ConsumerSessionTimeout time.Duration
	// Version is shown to who asks; empty = "devel".
	Version string
	// Tracing says what of the traffic is traced, and where the spans go: Ratio, Endpoint, Exporter and RingSpansMax;
	// the node fills in who it is. The zero value traces what callers sample, and what is rare, and exports only where
	// the OTEL_* variables say so.
	Tracing tracing.Config
	// Logger takes what the node has to say; nil = nothing. It must not wait for who reads: the node would.
	Logger *slog.Logger
	// LogLinesLost says how many lines of Logger's were lost so far, which becomes a metric; nil = it loses none.
	LogLinesLost func() uint64

	// KV is the store to use instead of Pebble in DataDir. Close leaves it open: it belongs to the caller.
	KV store.KV
	// FreeSpace says how many bytes are free for the node on the disk that holds a directory, and of how many.
	// nil = the system is asked about DataDir; without DataDir nobody is.
	FreeSpace func(dir string) (free, total uint64, err error)
	// Dispatcher runs all actors; nil = protoactor's default, and for the replicas of partitions one that runs a few at a time.
	Dispatcher actor.Dispatcher

	lenient        func() bool // tlsfiles.Config's, of ClientTLS
	metadataKeep   actors.Keep // zero = the router's default; tests want less
	groupSeries    int         // 0 = groupSeriesMax; tests want less
	retentionTicks int         // ticks between retention checks; 0 = the default, tests want fewer
}

// UsageError says what is wrong with a Config; all faults at once.
type UsageError struct{ Faults []string }

func (e *UsageError) Error() string { return strings.Join(e.Faults, "; ") }

// Validate reports every fault of c at once, as a *UsageError.
func (c *Config) Validate() error {
	var faults []string
	bad := func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) }
	if c.DataDir == "" && c.KV == nil {
		bad("--data-dir is missing: the directory in which the node keeps its data")
	}
	c.validateAddrs(bad)
	for _, f := range []struct{ flag, text string }{
		{"--rack", c.Rack}, {"--advertise-client", cmp.Or(c.AdvertiseClient, c.ClientAddr)}, {"--advertise-peer", c.advertisedPeer()},
	} {
		if n := len(f.text); n > metadata.NodeFieldBytesMax {
			bad("%s has %d bytes: at most %d", f.flag, n, metadata.NodeFieldBytesMax)
		} else if !utf8.ValidString(f.text) {
			bad("%s %q is not UTF-8", f.flag, f.text)
		}
	}
	c.validateKafka(bad)
	c.validateAccess(bad)
	c.OAuth.Validate(bad)
	c.validateTLS(bad)
	c.validateBootstrap(bad)
	c.validateJoin(bad)
	if t := c.ElectionTimeout; t != 0 && (t < electionTimeoutMin || t > electionTimeoutMax) {
		bad("--election-timeout %v is out of range: %v to %v", t, electionTimeoutMin, electionTimeoutMax)
	}
	if t := c.ConsumerSessionTimeout; t != 0 && (t < consumerSessionMin || t > consumerSessionMax) {
		bad("ConsumerSessionTimeout %v is out of range: %v to %v", t, consumerSessionMin, consumerSessionMax)
	}
	if n := c.RecordBytesMax; n < 0 || n > recordBytesMaxLimit {
		bad("--record-bytes-max %d is out of range: 1 to %d bytes", n, recordBytesMaxLimit)
	}
	if c.SnapshotBytesPerSecond < 0 {
		bad("--snapshot-rate %d is negative", c.SnapshotBytesPerSecond)
	}
	if c.ClientConnectionsMax < 0 {
		bad("--client-connections-max %d is negative", c.ClientConnectionsMax)
	}
	if c.MemoryBytes < 0 {
		bad("--memory %d is negative", c.MemoryBytes)
	}
	if r := c.Tracing.Ratio; !(r >= 0 && r <= 1) {
		bad("--trace-ratio %v is not between 0 and 1", r)
	}
	if err := tracing.CheckEndpoint(c.Tracing.Endpoint); err != nil {
		bad("--otlp-endpoint %q: %v", c.Tracing.Endpoint, err)
	}
	if len(faults) > 0 {
		return &UsageError{faults}
	}
	return nil
}

func (c *Config) validateAddrs(bad func(string, ...any)) {
	for _, a := range []struct {
		flag, addr string
		required   bool
	}{
		{"--client-addr", c.ClientAddr, true}, {"--peer-addr", c.PeerAddr, true}, {"--http-addr", c.HTTPAddr, false},
		{"--advertise-client", c.AdvertiseClient, false}, {"--advertise-peer", c.AdvertisePeer, false},
	} {
		if a.addr == "" {
			if a.required {
				bad("%s is missing: host:port", a.flag)
			}
			continue
		}
		if err := checkAddr(a.addr); err != nil {
			bad("%s %q: %v", a.flag, a.addr, err)
		}
	}
	for _, a := range []struct{ flag, addr, advertise string }{
		{"client", c.ClientAddr, c.AdvertiseClient}, {"peer", c.PeerAddr, c.AdvertisePeer},
	} {
		if told := cmp.Or(a.advertise, a.addr); isEveryAddr(told) {
			bad("--advertise-%s must name this host, as host:port: %s is nothing that others can dial", a.flag, told)
		}
	}
	if host, _, err := net.SplitHostPort(c.PeerAddr); err == nil && !c.Insecure && c.PeerTLS.Set() && c.TLSOptional && !isLoopback(host) {
		bad("--tls-optional leaves --peer-addr %s open to whoever speaks plaintext, as it was: give --insecure too, until it goes", c.PeerAddr)
	} else if err == nil && !c.Insecure && !c.PeerTLS.Set() && !isLoopback(host) {
		bad("--peer-addr %s is not a loopback address, and peers are not authenticated: give --peer-tls-cert, --peer-tls-key and --peer-tls-ca, or, on a network that you trust, --insecure", c.PeerAddr)
	}
}

func (c *Config) validateBootstrap(bad func(string, ...any)) {
	if len(c.Bootstrap) == 0 {
		return
	}
	if len(c.Bootstrap) > bootstrapNodesMax {
		bad("--bootstrap lists %d nodes: at most %d found a cluster", len(c.Bootstrap), bootstrapNodesMax)
	}
	seen := map[string]raftcore.NodeID{}
	for _, id := range sortedIDs(c.Bootstrap) {
		addr := c.Bootstrap[id]
		if err := checkAddr(addr); err != nil {
			bad("--bootstrap: address %q of node %d: %v", addr, id, err)
		}
		if other, ok := seen[addr]; ok {
			bad("--bootstrap: nodes %d and %d have the same address %s", other, id, addr)
		}
		seen[addr] = id
	}
	own, ok := c.Bootstrap[c.ID]
	switch {
	case c.ID == 0:
		bad("--node-id is missing: with --bootstrap it says which of the listed nodes this one is")
	case !ok:
		bad("--node-id %d is not in --bootstrap, which lists %v", c.ID, sortedIDs(c.Bootstrap))
	case own != c.advertisedPeer():
		bad("--bootstrap lists node %d at %s, but its peer address is %s: the two must be the same (see --advertise-peer). A node that has data and has moved starts without --bootstrap", c.ID, own, c.advertisedPeer())
	}
}

func (c *Config) validateJoin(bad func(string, ...any)) {
	if len(c.Join) > joinAddrsMax {
		bad("--join lists %d addresses: at most %d", len(c.Join), joinAddrsMax)
	}
	for _, addr := range c.Join {
		if err := checkAddr(addr); err != nil {
			bad("--join: address %q: %v", addr, err)
		}
	}
	if len(c.Join) > 0 && len(c.Bootstrap) > 0 {
		bad("--join and --bootstrap contradict each other: a node joins a cluster that exists or founds one")
	}
}

func (c *Config) advertisedPeer() string {
	return cmp.Or(c.AdvertisePeer, c.PeerAddr)
}

func checkAddr(addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return errors.New("want host:port")
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return fmt.Errorf("port %q is not a number from 0 to 65535", port)
	}
	return nil
}

// isEveryAddr says whether addr is right to listen on and of no use to others.
func isEveryAddr(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && (host == "" || net.ParseIP(host).IsUnspecified())
}

func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

func (c Config) withDefaults() Config {
	if c.ElectionTimeout == 0 {
		c.ElectionTimeout = electionTimeoutDefault
	}
	if c.RecordBytesMax == 0 {
		c.RecordBytesMax = recordBytesMaxDefault
	}
	if c.ReplaceAfter == 0 {
		c.ReplaceAfter = replaceAfterDefault
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Version == "" {
		c.Version = "devel"
	}
	return c
}

func sortedIDs(set map[raftcore.NodeID]string) []raftcore.NodeID {
	ids := make([]raftcore.NodeID, 0, len(set))
	for id := range set {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// FormatBootstrap writes a bootstrap set as --bootstrap takes it, in ascending order of ids.
func FormatBootstrap(set map[raftcore.NodeID]string) string {
	var parts []string
	for _, id := range sortedIDs(set) {
		parts = append(parts, fmt.Sprintf("%d=%s", id, set[id]))
	}
	return strings.Join(parts, ",")
}

// ParseBootstrap reads "1=host:port,2=host:port,...". Its error says what is wrong with which part.
func ParseBootstrap(s string) (map[raftcore.NodeID]string, error) {
	set := map[raftcore.NodeID]string{}
	for part := range strings.SplitSeq(s, ",") {
		id, addr, ok := strings.Cut(strings.TrimSpace(part), "=")
		n, err := strconv.ParseUint(id, 10, 32)
		if !ok || err != nil || n == 0 {
			return nil, fmt.Errorf("%q: want ID=host:port with an id of at least 1", part)
		}
		if _, twice := set[raftcore.NodeID(n)]; twice {
			return nil, fmt.Errorf("node %d is listed twice", n)
		}
		set[raftcore.NodeID(n)] = addr
	}
	return set, nil
}

// parseContacts reads a stored set, which may be empty.
func parseContacts(s string) (map[raftcore.NodeID]string, error) {
	if s == "" {
		return map[raftcore.NodeID]string{}, nil
	}
	return ParseBootstrap(s)
}

// bootstrapHash is what Probe shows of a bootstrap set; nil for none.
func bootstrapHash(set string) []byte {
	if set == "" {
		return nil
	}
	sum := sha256.Sum256([]byte(set))
	return sum[:]
}
