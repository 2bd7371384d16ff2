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
	{name: "data-dir", path: true,
		usage: "directory for all of the node's data",
		about: "Required. A data directory belongs permanently to one node: a node rejects the directory " +
			"of another node or another cluster. The disk must honor fsync."},
	{name: "node-id", value: "0",
		usage: "this node's ID `number` in --bootstrap",
		about: "Required with `bootstrap`. With the default of 0, the node uses the ID stored in its " +
			"data directory, or the ID that the cluster assigns when the node joins."},
	{name: "client-addr",
		usage: "listen address (host:port) for mrctl, the Go client and other gRPC clients",
		about: "Required. Port 0 selects a free port."},
	{name: "peer-addr",
		usage: "listen address (host:port) for traffic between nodes",
		about: "Required. A non-loopback address needs either peer TLS (`peer-tls-cert`, `peer-tls-key` " +
			"and `peer-tls-ca`) or `insecure`."},
	{name: "http-addr",
		usage: "listen address (host:port) for the web console, HTTP API, health probes and metrics",
		about: "If the address is empty, HTTP is disabled. The address serves the [web " +
			"console](console.md) at `/`, the [HTTP API](http.md), `/livez`, `/readyz`, `/metrics` " +
			"and `/debug`. With `client-tls-cert` it accepts both TLS and plaintext.\n\nWhen " +
			"[authorization](acls.md) is enabled, ACLs apply to every path except `/livez` and " +
			"`/readyz`. When authorization is disabled, any host that can reach the address can read " +
			"metrics, profiles and topic names."},
	{name: "advertise-client",
		usage: "address that gRPC clients use to reach this node, if it differs from --client-addr",
		about: "Set it when the node is behind NAT or is reached by a DNS name. The default is " +
			"`client-addr` with the port that was actually bound. The setting is required when " +
			"`client-addr` is a wildcard address such as `:7070` or `0.0.0.0:7070`."},
	{name: "advertise-peer",
		usage: "address that other nodes use to reach this node, if it differs from --peer-addr",
		about: "The setting is required when `peer-addr` is a wildcard address. The advertised peer " +
			"address must match this node's entry in `bootstrap`."},
	{name: "kafka-addr", list: true,
		usage: "listen addresses (host:port,...) for Kafka clients; empty disables the Kafka protocol",
		about: "A node can have up to 16 Kafka listeners. They use the same TLS settings as " +
			"`client-addr`: `client-tls-cert` enables TLS, and `client-tls-ca` requires client " +
			"certificates. See [Kafka compatibility](kafka.md)."},
	{name: "advertise-kafka", list: true,
		usage: "addresses that Kafka clients use to reach this node, one for each --kafka-addr",
		about: "This setting corresponds to Kafka's `advertised.listeners` and defaults to `kafka-addr`. " +
			"Clients must be able to reach the advertised addresses. A client that connects to the " +
			"n-th listener receives the n-th advertised address of every node."},
	{name: "kafka-auto-create", value: "true", isSet: true,
		usage: "create a topic automatically when a Kafka client requests it",
		about: "An automatically created topic has 4 partitions, a replication factor of 3 (or the " +
			"number of nodes, if that is lower), and 7 days of retention. A client can opt out of " +
			"automatic creation in its metadata request."},
	{name: "bootstrap", list: true,
		usage: "initial nodes of a new cluster, with their peer addresses: 1=host:port,2=host:port,...",
		about: "List at most 5 nodes, and use the same list on all of them. A node with an empty data " +
			"directory needs either `bootstrap` or `join`. After the first start you can keep or " +
			"remove the setting."},
	{name: "join", list: true,
		usage: "peer or client addresses (host:port,...) of members of an existing cluster to join",
		about: "List at most 16 addresses. `join` cannot be combined with `bootstrap`, or with `node-id` " +
			"on an empty data directory.\n\nA node that already has data uses `join` to find its " +
			"peers after most nodes have changed address at the same time. In that case, list peer " +
			"addresses only."},
	{name: "replace-after", value: "5m0s",
		usage: "how long a node can be down before its replicas move to other nodes; 0 means never",
		about: "A shorter time restores the replication factor sooner, but copies more data " +
			"unnecessarily during short outages."},
	{name: "rack",
		usage: "rack or availability zone of this node; replicas are spread across racks",
		about: "The value is any UTF-8 text of up to 512 bytes. All nodes without a rack count as one " +
			"rack."},
	{name: "config", path: true,
		usage: "YAML configuration file, whose keys are the names of these flags",
		about: "An unknown key is an error. `config` itself cannot be set in the file."},
	{name: "election-timeout", value: "1s",
		usage: "how long a follower waits without contact from its leader before it starts an election",
		about: "The range is 50ms to 1m, and the actual wait is randomized up to twice the value. A " +
			"shorter timeout speeds up failover but can mistake a slow leader for a failed one. The " +
			"heartbeat interval is a tenth of the election timeout. Use the same value on all nodes."},
	{name: "record-bytes-max", value: "4MiB",
		usage: "maximum size of a record, counting key, value and headers",
		about: "The upper limit is 7 MiB. Use the same value on all nodes, because partitions move " +
			"between nodes."},
	{name: "snapshot-rate", value: "64MiB",
		usage: "maximum bytes per second for sending snapshots to other nodes, and for receiving them",
		about: "A higher rate fills new replicas sooner and leaves less disk and network bandwidth for " +
			"clients."},
	{name: "client-connections-max", value: "0",
		usage: "maximum connections to --client-addr; 0 derives the limit from memory and the open file limit",
		about: "With 0, the limit is the number of connections that fit in an eighth of the memory at " +
			"128 KiB each, up to half of the open file limit. A node refuses to start with a value " +
			"above half of the open file limit. One remote address, such as a gateway or load " +
			"balancer, can use at most three quarters of the connections.\n\nAbove the limit, the " +
			"node accepts 64 more connections for `AdminService`, so that `mrctl` keeps working, and " +
			"64 for other nodes. Each Kafka listener has a separate limit of the same size."},
	{name: "memory", value: "auto",
		usage: "memory limit of the node, such as 2GiB; auto uses the limit of the container or systemd unit",
		about: "The limit covers the whole process and must be at least 256MiB. Below 4 GiB the node " +
			"uses smaller buffers and caches, so it applies backpressure to clients and peers sooner. " +
			"Without any limit, the node uses the buffer sizes for 4 GiB and does not limit the Go " +
			"heap. The `GOMEMLIMIT` environment variable overrides the heap limit that the node " +
			"derives from this setting. See [Deployment](deploy.md)."},
	{name: "on-storage-failure", value: "exit",
		usage: "what the process does after a storage failure: exit or stay",
		about: "With `exit`, the process exits with code 4. Do not restart the node until you have " +
			"checked its disk.\n\nUse `stay` under a supervisor that restarts every process, such as " +
			"Kubernetes. The node stops but the process keeps running: `/livez` returns `ok` and " +
			"`/readyz` returns the storage error."},
	{name: "log-level", value: "info",
		usage: "log level: debug, info, warn or error",
		about: "The node writes its log to standard error."},
	{name: "log-format", value: "text",
		usage: "log format: text or json",
		about: "Both formats have one line per event."},
	{name: "otlp-endpoint",
		usage: "OTLP endpoint to export traces to, as http://host:port",
		about: "The node uses OTLP over HTTP for port 4318 and OTLP over gRPC for any other port, unless " +
			"`OTEL_EXPORTER_OTLP_PROTOCOL` selects the protocol. If the setting is empty, the " +
			"standard `OTEL_*` environment variables apply. If neither configures an endpoint, " +
			"sampled spans stay in the node's memory, where `mrctl trace` can read them. See " +
			"[Traces](traces.md)."},
	{name: "trace-ratio",
		usage: "fraction (0 to 1) of appends to trace when the client sends no trace context",
		about: "If the setting is empty, `OTEL_TRACES_SAMPLER` applies. Without either, the ratio is " +
			"0.01 when traces are exported and 0 otherwise. An append that carries a trace context " +
			"follows the client's sampling decision."},
	{name: "client-tls-cert", path: true,
		usage: "PEM certificate file for --client-addr; empty means plaintext",
		about: "Requires `client-tls-key`. The file contains the node's certificate followed by any " +
			"intermediate certificates. The node presents the certificate to clients, and to other " +
			"nodes when it connects to their client addresses, using TLS 1.3. Enable client TLS on " +
			"all nodes or on none.\n\nThe node checks all six TLS files for changes at each " +
			"handshake, so replacing a certificate needs no restart. See [TLS](tls.md)."},
	{name: "client-tls-key", path: true,
		usage: "PEM private key file for --client-tls-cert",
		about: "Only the user that runs the node should be able to read this file."},
	{name: "client-tls-ca", path: true,
		usage: "PEM file with the CAs that sign client certificates; enables mutual TLS for clients",
		about: "If the setting is empty, clients need no certificate. The node also uses these CAs to " +
			"verify the client addresses of other nodes; without the setting it uses the system's " +
			"CAs."},
	{name: "peer-tls-cert", path: true,
		usage: "PEM certificate file for --peer-addr; empty means plaintext",
		about: "Requires `peer-tls-key` and `peer-tls-ca`. Peers use mutual TLS 1.3 and verify host " +
			"names, so the certificate must be valid for both server and client authentication. A URI " +
			"subject alternative name such as `multiraftd://node/3` binds the certificate to node 3. " +
			"A certificate without such a URI is valid for any node."},
	{name: "peer-tls-key", path: true,
		usage: "PEM private key file for --peer-tls-cert",
		about: "Only the user that runs the node should be able to read this file."},
	{name: "peer-tls-ca", path: true,
		usage: "PEM file with the CAs that sign node certificates",
		about: "Any holder of a certificate from these CAs that is valid for both server and client " +
			"authentication can act as a node."},
	{name: "authorization", value: "off",
		usage: "whether a new cluster enforces ACLs: on or off",
		about: "With `on`, a new cluster starts with authorization enabled and denies requests that no " +
			"ACL allows. `on` requires `admins`. If `bootstrap` lists more than one node, it also " +
			"requires the three `client-tls-*` settings.\n\nOn an existing node, `on` enforces ACLs " +
			"on that node even if authorization is disabled cluster-wide. To enable authorization on " +
			"all nodes, run `mrctl cluster authorization on`. See [ACLs](acls.md)."},
	{name: "admins", list: true,
		usage: "super users, which bypass ACLs: User:NAME,...",
		about: "This setting corresponds to Kafka's `super.users`. `NAME` is a user name or the common " +
			"name of a client certificate. Use the same list on all nodes."},
	{name: "user",
		usage: "user name for joining a cluster that has authorization enabled; with --authorization on, also the first user of a new cluster",
		about: "A joining node needs these credentials until it has a certificate that is bound to its " +
			"node ID. `mrctl` reads the same environment variable, `MULTIRAFT_USER`."},
	{name: "password-file", path: true,
		usage: "`file` that contains the password for --user",
		about: "The file contains one line. Without a password file, the node reads the password from " +
			"the `MULTIRAFT_PASSWORD` environment variable."},
	{name: "audit-log", path: true,
		usage: "`file` that records denied requests and cluster changes; empty disables the audit log",
		about: "While authorization is enabled, the node writes one JSON line per event. The audit log " +
			"contains no passwords or records. To rotate the file, move it away at any time; the node " +
			"creates a new one. See [Audit log](audit-log.md)."},
	{name: "http-open", value: "false", isSet: true,
		usage: "let remote hosts read records and make changes over HTTP while authorization is disabled",
		about: "By default, a node without authorization allows these requests only from its own host. " +
			"The setting has no effect when authorization is enabled, because ACLs then decide. See " +
			"[Web console](console.md)."},
	{name: "metrics-open", value: "false", isSet: true,
		usage: "serve /metrics without authentication",
		about: "The setting matters only when authorization is enabled. Metrics contain the names of " +
			"topics and consumer groups."},
	{name: "oauth-keys", path: true,
		usage: "file or https URL of the JWKS that verifies OAuth tokens; empty disables OAuth",
		about: "With a key set, Kafka clients can authenticate with SASL/OAUTHBEARER. The setting " +
			"requires `oauth-issuer` and `oauth-audience`. The node reloads the keys every 10 " +
			"minutes, and sooner when a token refers to an unknown key. See " +
			"[Authentication](authentication.md)."},
	{name: "oauth-issuer",
		usage: "required issuer (iss claim) of OAuth tokens",
		about: "The value must match the claim exactly."},
	{name: "oauth-audience",
		usage: "required audience (aud claim) of OAuth tokens",
		about: "The value must be one of the token's audiences, so that tokens issued for other services " +
			"are rejected."},
	{name: "oauth-user-claim", value: "sub",
		usage: "OAuth token claim that contains the user name",
		about: "If the claim has the value `alice`, ACLs refer to the client as `User:alice`."},
	{name: "tls-optional", value: "false", isSet: true,
		usage: "accept plaintext as well as TLS, while migrating a cluster to TLS",
		about: "The setting applies to every address that has a certificate. The node also uses " +
			"plaintext to connect to nodes that have no TLS yet. Without this setting, each kind of " +
			"address must use TLS on all nodes or on none. See [TLS](tls.md) for the migration steps."},
	{name: "insecure", value: "false", isSet: true,
		usage: "allow a non-loopback --peer-addr without authentication or encryption",
		about: "Any host that can reach the peer address can then impersonate a node, so use this " +
			"setting only on a trusted network. With `peer-tls-cert` the setting is not needed, " +
			"unless `tls-optional` is set."},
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
