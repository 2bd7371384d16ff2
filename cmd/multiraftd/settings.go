package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/cmd/typed"
)

// setting is one thing that can be configured: by a flag, in the environment, and in the file of --config.
type setting struct {
	name, value string // value is the default
	usage       string // one line, as the flags' help shows it
	// about is the rest of what there is to know: units, bounds, and what a change costs.
	about string
	isSet bool // a flag without a value means true
	path  bool // of a file or directory: ~ is the home directory
	list  bool // in the file it may be a YAML list
}

// allSettings is the one table of them. Flags, the check of keys, `config show` and docs/configuration.md are made from
// it.
var allSettings = []setting{
	{name: "data-dir", path: true, usage: "directory for everything that the node keeps",
		about: "Required. It belongs to one node for good: another node's, or one of another cluster, is refused. Put it on a disk whose fsync means it."},
	{name: "node-id", value: "0", usage: "this node's `number` in --bootstrap",
		about: "Required with `bootstrap` on an empty data directory. 0 = what the data directory says, or what the cluster gives a node that joins."},
	{name: "client-addr", usage: "host:port for clients", about: "Required. What it listens on; port 0 = any free one."},
	{name: "peer-addr", usage: "host:port for the other nodes", about: "Required. Beyond loopback only with `peer-tls-cert` and its like, or with `insecure`."},
	{name: "http-addr", usage: "host:port for the page for people, /livez, /readyz, /metrics and /debug", about: "Empty = no HTTP. `/` is the [page](console.md). With `client-tls-cert` it takes TLS beside plaintext. With [authorization](security.md#who-may-do-what) all but `/livez` and `/readyz` is for who may see it; without, for whoever reaches it: profiles too, and which topics there are."},
	{name: "advertise-client", usage: "what clients are told instead of --client-addr", about: "For a node behind a name or an address translation. Empty = what `client-addr` says, with the port bound. Required where that is every address of the host, as :7070 and 0.0.0.0:7070 are."},
	{name: "advertise-peer", usage: "what the other nodes are told instead of --peer-addr", about: "As `advertise-client`; it must be what `bootstrap` lists for this node."},
	{name: "kafka-addr", list: true, usage: "host:port,... for Kafka's clients; empty = none are served",
		about: "At most 16. With `client-tls-cert` it speaks TLS, and with `client-tls-ca` clients must show a certificate, as on `client-addr`. See [Kafka's clients](kafka.md)."},
	{name: "advertise-kafka", list: true, usage: "what Kafka's clients are told instead of --kafka-addr, pair by pair",
		about: "They connect to what they are told, so it must be what they can reach. Who came in by the n-th address is told the n-th of all nodes."},
	{name: "kafka-auto-create", value: "true", usage: "create topics that Kafka's clients ask for", isSet: true,
		about: "Such a topic has 4 partitions, 3 replicas or as many as there are nodes, and keeps its records for 7 days. Clients can ask not to have it."},
	{name: "bootstrap", list: true, usage: "the nodes that found the cluster: 1=host:port,2=host:port,... (peer addresses)",
		about: "At most 5, the same on all of them. Needed on an empty data directory only, where it or `join` is required; later it may stay or go."},
	{name: "join", list: true, usage: "members of a cluster to join: host:port,... (peer or client addresses)", about: "At most 16. Excludes `bootstrap`, and on an empty data directory `node-id`. With data: where to look for the others when most nodes have moved at once; peer addresses only."},
	{name: "replace-after", value: "5m0s", usage: "silence after which a node's replicas are placed elsewhere; 0 = never",
		about: "Shorter restores the number of replicas sooner, and copies data for nodes that would have come back."},
	{name: "rack", usage: "where the node stands; replicas are spread over racks", about: "Any text in UTF-8, at most 512 bytes. Empty = not told: all such nodes count as one rack."},
	{name: "config", path: true, usage: "YAML file with any of these settings", about: "Keys are the names on this page. A key that is not here is an error. It cannot stand in the file itself."},
	{name: "election-timeout", value: "1s", usage: "silence after which a follower campaigns",
		about: "50ms to 1m, and up to twice that by lot. Shorter finds dead leaders sooner and takes slow ones for dead. A tenth of it is the heartbeat; give all nodes the same."},
	{name: "record-bytes-max", value: "4MiB", usage: "largest record taken", about: "Of key, value and headers together; at most 7 MiB. Give all nodes the same: a partition moves between them."},
	{name: "snapshot-rate", value: "64MiB", usage: "most bytes per second of snapshots sent to, and received from, other nodes",
		about: "Higher fills new replicas sooner and leaves less of disk and network to clients."},
	{name: "client-connections-max", value: "0", usage: "most connections to --client-addr; 0 = as memory and open files allow",
		about: "0 = as many as fit into an eighth of the memory, at 128 KiB each, and half of the files that the process may open; more than that half is refused. One address, such as that of a gateway or a balancer, gets three quarters at most. Above the limit, 64 connections are for AdminService only, so that `mrctl` can look, and 64 for other nodes."},
	{name: "memory", value: "auto", usage: "how much memory the node may use, such as 2GiB; auto = what its container or unit may",
		about: "Of all that the process has; at least 256MiB. Below 4 GiB the node takes less at once from clients and peers: [operate](deploy.md#memory). Where there is no limit it is as with 4 GiB, and Go's heap is not held back. A `GOMEMLIMIT` in the environment wins over what the node would choose for Go's heap."},
	{name: "on-storage-failure", value: "exit", usage: "exit or stay: what becomes of the process when the node's storage has failed",
		about: "`exit` ends it with 4, after which it must not be started again before somebody has looked at the disk. `stay` is for those that start everything again, as Kubernetes does: the node is down, `/livez` says ok and `/readyz` why."},
	{name: "log-level", value: "info", usage: "debug, info, warn or error", about: "Of what the node says on stderr."},
	{name: "log-format", value: "text", usage: "text or json", about: "Of the same."},
	{name: "otlp-endpoint", usage: "export traces here by OTLP, as http://host:port",
		about: "By HTTP at port 4318, by gRPC at any other, unless OTEL_EXPORTER_OTLP_PROTOCOL says which. Empty = where the OTEL_* variables say, if they do. Nothing is exported without either; what is sampled stays in the node's own ring for `mrctl trace`."},
	{name: "trace-ratio", usage: "part of the appends without a trace context of their own that is traced, 0 to 1",
		about: "Empty = what OTEL_TRACES_SAMPLER says, else 0.01 where traces are exported, else 0. An append that brings a context is sampled as its sender says."},
	{name: "client-tls-cert", path: true, usage: "PEM file with the certificate for --client-addr; empty = plaintext",
		about: "With `client-tls-key`. TLS 1.3. It is shown to clients, and to the client addresses of other nodes: all nodes have TLS there or none. The certificate, then those between it and the CA. All six files are looked at again at each handshake, so that new ones need no restart."},
	{name: "client-tls-key", path: true, usage: "PEM file with its private key", about: "Readable for the node alone."},
	{name: "client-tls-ca", path: true, usage: "PEM file with the CAs of which clients must show a certificate",
		about: "Empty = clients need none. The other nodes' client addresses are verified by it too, or by the system's CAs."},
	{name: "peer-tls-cert", path: true, usage: "PEM file with the certificate for --peer-addr; empty = plaintext",
		about: "With `peer-tls-key` and `peer-tls-ca`. TLS 1.3, and each side verifies the other, host name included: it must be one for servers and for clients. A URI `multiraftd://node/3` among its names binds it to node 3; without such a one it speaks for every node."},
	{name: "peer-tls-key", path: true, usage: "PEM file with its private key", about: "Readable for the node alone."},
	{name: "peer-tls-ca", path: true, usage: "PEM file with the CAs that sign nodes' certificates", about: "Whoever holds a certificate of these for servers and clients may be a node."},
	{name: "authorization", value: "off", usage: "on or off: whether a new cluster asks who may do what",
		about: "`on` founds a cluster in which everybody logs in and may do what rules allow, and needs `admins`. A node with data that has it asks rules whatever its cluster says; `mrctl cluster authorization on` is for all nodes at once. See [security](security.md#who-may-do-what)."},
	{name: "admins", list: true, usage: "who needs no rule: User:NAME,...", about: "Users, or the common names of clients' certificates. Give all nodes the same."},
	{name: "user", usage: "with whom the node joins a cluster that asks; with --authorization on, the first user of a new one",
		about: "Needed until the node has a certificate that is bound to it. The environment MULTIRAFT_USER is `mrctl`'s too."},
	{name: "password-file", path: true, usage: "`file` with the user's password", about: "One line. Without it the password is that of the environment, MULTIRAFT_PASSWORD."},
	{name: "audit-log", path: true, usage: "`file` for refusals, and for changes of the cluster; empty = none",
		about: "While authorization is on: a line of JSON for each, without passwords and records. It may be moved away at any time; the node begins a new one. See [security](security.md#what-was-refused-and-changed)."},
	{name: "http-open", value: "false", usage: "serve records by HTTP, and take changes, from other hosts too, though nobody logs in", isSet: true,
		about: "Without authorization `http-addr` serves them to its own host only. With it this changes nothing: who has logged in gets what he may have. See [page](console.md#who-may-do-what)."},
	{name: "metrics-open", value: "false", usage: "answer /metrics to who has not logged in", isSet: true,
		about: "With authorization. They name topics and groups."},
	{name: "oauth-keys", path: true, usage: "file or https URL of the keys with which OAuth tokens are signed (JWKS); empty = none are taken",
		about: "Kafka's clients then log in by SASL's OAUTHBEARER too: [how](kafka.md#tokens-of-an-identity-provider). With `oauth-issuer` and `oauth-audience`. The keys are looked at again every 10 minutes, and sooner when a token names a new one."},
	{name: "oauth-issuer", usage: "who makes the tokens: their claim iss", about: "Exactly as it stands in them."},
	{name: "oauth-audience", usage: "for whom the tokens are: one of their claim aud", about: "Tokens for other services are refused by it."},
	{name: "oauth-user-claim", value: "sub", usage: "claim of the tokens with the user's name", about: "Who has the name N there is User:N in rules."},
	{name: "tls-optional", value: "false", usage: "take plaintext beside TLS, while a cluster changes over", isSet: true,
		about: "On all addresses that have certificates; the node also speaks plaintext to nodes that know nothing else. Without it all nodes have TLS on an address, or none. [How to change over](security.md#from-plaintext-to-tls)."},
	{name: "insecure", value: "false", usage: "allow --peer-addr beyond loopback, without authentication or encryption", isSet: true,
		about: "Anybody who reaches the peer address can then speak as a node. Only on a network that you trust. With `peer-tls-cert` it is not needed."},
}

func defineStartFlags(f *pflag.FlagSet) {
	for _, s := range allSettings {
		if s.isSet {
			f.Bool(s.name, s.value == "true", s.usage)
			continue
		}
		f.String(s.name, s.value, s.usage)
	}
}

// value is a setting as it counts, and who said so.
type value struct{ text, from string }

const fromDefault = "default"

// effective are all settings as they count.
type effective map[string]value

// String returns a setting's text.
func (e effective) String(key string) string { return e[key].text }

// at names a setting and where its value comes from, as faults begin.
func (e effective) at(key string) string { return "--" + key + e.source(key) }

// source is where a setting's value comes from, in parentheses; nothing for one on the command line, or by default.
func (e effective) source(key string) string {
	if from := e[key].from; from != fromDefault && from != fromFlag(key) {
		return fmt.Sprintf(" (%s)", from)
	}
	return ""
}

// locate adds to a fault that begins with a setting where its value comes from.
func (e effective) locate(fault string) string {
	for _, s := range allSettings {
		rest, ok := strings.CutPrefix(fault, "--"+s.name)
		if ok && (strings.HasPrefix(rest, " ") || strings.HasPrefix(rest, ":")) {
			return e.at(s.name) + rest
		}
	}
	return fault
}

func fromFlag(key string) string { return "flag --" + key }

func isSetting(key string) bool { return settingNamed(key).name != "" }

// settingNamed is the zero setting where there is none of that name.
func settingNamed(key string) setting {
	i := slices.IndexFunc(allSettings, func(s setting) bool { return s.name == key })
	if i < 0 {
		return setting{}
	}
	return allSettings[i]
}

// expandPaths puts home directories in the place of ~, which no shell has seen in a file, or behind --data-dir=.
func (e effective) expandPaths() (faults []string) {
	for _, s := range allSettings {
		if !s.path {
			continue
		}
		v := e[s.name]
		path, err := typed.Path(v.text)
		if err != nil {
			faults = append(faults, fmt.Sprintf("%s %s: %v", e.at(s.name), v.text, err))
		}
		e[s.name] = value{path, v.from}
	}
	return faults
}
