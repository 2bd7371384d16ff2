package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// settingDefinition describes one configuration option. It can be set by a flag, by an environment
// variable or in the --config file.
type settingDefinition struct {
	name, defaultValue string
	flagUsage          string // one line for the flag's help
	// docsDescription is the text for docs/configuration.md. It explains units, limits and
	// trade-offs.
	docsDescription string
	isBool          bool // a boolean flag; giving it without a value means true
	isPath          bool // a file or directory; a leading ~ is expanded
	isList          bool // a comma-separated list; the configuration file may use a YAML list
	// isPerListener marks a list of NAME=VALUE with a security setting for each named Kafka listener.
	// isPath then applies to each VALUE.
	isPerListener bool
}

// allSettings lists every setting. The flags, the check for unknown keys, "config show" and
// docs/configuration.md are all generated from it.
var allSettings = append([]settingDefinition{
	{name: "data-dir", isPath: true,
		flagUsage: "directory for all of the node's data",
		docsDescription: "This setting is required. A data directory belongs permanently to one node. A node " +
			"refuses to start on the data directory of another node or another cluster. The disk must " +
			"honor fsync."},
	{name: "node-id", defaultValue: "0",
		flagUsage: "ID `number` of this node, as listed in --bootstrap",
		docsDescription: "This setting is required when `bootstrap` is set without `bootstrap-or-join`. If `node-id` " +
			"is 0, the node uses the ID stored in its data directory, or the ID that the cluster assigns " +
			"when the node joins."},
	{name: "client-addr",
		flagUsage:       "listen address (host:port) for mrctl, the Go client and other gRPC clients",
		docsDescription: "This setting is required. If the port is 0, the operating system selects a free port."},
	{name: "peer-addr",
		flagUsage: "listen address (host:port) for traffic between nodes",
		docsDescription: "This setting is required. To listen on a non-loopback address, either enable peer TLS " +
			"(`peer-tls-cert`, `peer-tls-key` and `peer-tls-ca`) or set `insecure`."},
	{name: "http-addr",
		flagUsage: "listen address (host:port) for the web console, HTTP API, health probes and metrics",
		docsDescription: "If `http-addr` is empty, HTTP is disabled. The address serves the [web " +
			"console](mrctl.md#web-console) at `/`, the [HTTP API](http.md), `/livez`, `/readyz`, `/metrics` " +
			"and `/debug`. If `client-tls-cert` is set, remote clients [need TLS](tls.md#http) except for " +
			"probes.\n\n" +
			"When [authorization](acls.md) is enabled, ACLs apply to every path except `/livez`, `/readyz` and " +
			"`/readyz/caught-up`. If you set `metrics-open`, `/metrics` needs no ACL either.\n\n" +
			"When authorization is disabled, any host that can reach the address can read metrics, Go pprof profiles " +
			"and topic names."},
	{name: "advertise-client",
		flagUsage: "address that gRPC clients use to reach this node, if it differs from --client-addr",
		docsDescription: "Set `advertise-client` when the node is behind NAT or is reached by a DNS name. By " +
			"default, the node advertises the host of `client-addr` and the port that it listens on. " +
			"The setting is required when `client-addr` is a wildcard address such as `:7070` or " +
			"`0.0.0.0:7070`."},
	{name: "advertise-peer",
		flagUsage: "address that other nodes use to reach this node, if it differs from --peer-addr",
		docsDescription: "The setting is required when `peer-addr` is a wildcard address. The advertised peer " +
			"address must match this node's entry in `bootstrap`."},
	{name: "kafka-addr", isList: true,
		flagUsage: "listen addresses (host:port,...) for Kafka clients; empty disables the Kafka protocol",
		docsDescription: "A node can have up to 16 [Kafka listeners](kafka.md#listeners). By default, they use the " +
			"same TLS settings as `client-addr`. To give a listener [its own security " +
			"settings](tls.md#kafka-listeners), give it a name, as in `internal=:9092,external=:9094`. A name has up " +
			"to 32 letters, digits, hyphens and underscores, and its letter case does not matter."},
	{name: "advertise-kafka", isList: true,
		flagUsage: "addresses that Kafka clients use to reach this node, one for each --kafka-addr",
		docsDescription: "This setting corresponds to Kafka's `advertised.listeners` and defaults to " +
			"`kafka-addr`. Clients must be able to reach the advertised addresses. The advertised " +
			"addresses must be in the same order as the listeners in `kafka-addr`. " +
			"If the listeners have names, you can instead write `NAME=HOST:PORT` in any order."},
	{name: "kafka-tls", isList: true, isPerListener: true,
		flagUsage: "TLS mode of each named Kafka listener (NAME=MODE,...): off, optional or required",
		docsDescription: "`optional` accepts both TLS and plaintext. A listener that is not named here uses TLS if " +
			"it has a certificate, from either `kafka-tls-cert` or `client-tls-cert`.\n\n" +
			"If `tls-optional` is set, a TLS listener that is not named here also accepts plaintext. The exception " +
			"is a listener whose `kafka-tls-client-auth` is `required`, which is the default for a listener with " +
			"`kafka-tls-ca`."},
	{name: "kafka-tls-cert", isList: true, isPerListener: true, isPath: true,
		flagUsage: "PEM certificate file of each named Kafka listener: NAME=FILE,...",
		docsDescription: "The default is `client-tls-cert`. This setting requires `kafka-tls-key`. The certificate " +
			"can come from any CA. The path must not contain a comma."},
	{name: "kafka-tls-key", isList: true, isPerListener: true, isPath: true,
		flagUsage:       "PEM private key file for each --kafka-tls-cert: NAME=FILE,...",
		docsDescription: "Only the user that runs the node should be able to read this file."},
	{name: "kafka-tls-ca", isList: true, isPerListener: true, isPath: true,
		flagUsage: "PEM file with the CAs that sign the client certificates of each named Kafka listener: " +
			"NAME=FILE,...",
		docsDescription: "A listener that is named here verifies client certificates with its own file instead of " +
			"`client-tls-ca`. List only CAs that you trust with full access to the cluster. A client's user name " +
			"comes from its certificate, so these CAs can issue a certificate for any user, including a super user."},
	{name: "kafka-tls-client-auth", isList: true, isPerListener: true,
		flagUsage: "whether each named Kafka listener asks for client certificates (NAME=VALUE,...): " +
			"none, requested or required",
		docsDescription: "This setting corresponds to Kafka's `ssl.client.auth`. The default depends on the " +
			"listener's other settings:\n\n" +
			"- With `kafka-tls-ca`, the default is `required`.\n" +
			"- With `kafka-sasl` but without `kafka-tls-ca`, the default is `none`.\n" +
			"- With neither setting, the listener treats client certificates [as `client-addr` " +
			"does](authentication.md#client-certificates). If `client-tls-ca` is set, a TLS client needs a " +
			"certificate while authorization is disabled. While authorization is enabled, the client can use a " +
			"password or a token instead."},
	{name: "kafka-sasl", isList: true, isPerListener: true,
		flagUsage: "require a SASL login on each named Kafka listener: NAME=MECHANISM+MECHANISM,...",
		docsDescription: "The mechanisms are `SCRAM-SHA-256`, `SCRAM-SHA-512`, `PLAIN` and `OAUTHBEARER`, and " +
			"`SCRAM` stands for the first two. On a listener that is named here, every client must log in " +
			"with one of the listed mechanisms, even while authorization is disabled. A listener that is not " +
			"named here offers all mechanisms and does not require a SASL login."},
	{name: "kafka-auto-create", defaultValue: "true", isBool: true,
		flagUsage: "create a topic automatically when a Kafka client requests a topic that does not exist",
		docsDescription: "Unless you change the [cluster-wide defaults](topics.md#cluster-wide-defaults), " +
			"an automatically created topic has 4 partitions, a replication factor of 3 (or the " +
			"number of nodes, if that is lower), and 7 days of retention. A client can opt out of " +
			"automatic creation in its metadata request."},
	{name: "initial-rebalance-delay", defaultValue: "300ms",
		flagUsage: "how long an empty consumer group waits for more members before its first rebalance",
		docsDescription: "This setting corresponds to Kafka's `group.initial.rebalance.delay.ms`, and applies to the " +
			"classic rebalance protocol. Each new member restarts the wait, but the total wait is at most " +
			"ten times the delay. With a delay of 0, the first member gets all partitions immediately, and " +
			"loses most of them when the other members join. The maximum is `1m`."},
	{name: "bootstrap", isList: true,
		flagUsage: "initial nodes of a new cluster, with their peer addresses: 1=host:port,2=host:port,...",
		docsDescription: "List at most 5 nodes, and use the same list on every listed node. A node with an empty " +
			"data directory needs either `bootstrap` or `join`. After the first start of the node, " +
			"you can keep or remove `bootstrap`."},
	{name: "bootstrap-or-join", defaultValue: "false", isBool: true,
		flagUsage: "choose between bootstrapping and joining automatically, so that all nodes can share " +
			"one --bootstrap list",
		docsDescription: "To use this setting, also set `bootstrap`, and leave `node-id` unset. A node with an empty " +
			"data directory takes part in the bootstrap if both of these conditions hold:\n\n" +
			"- The `bootstrap` list contains the node's advertised peer address.\n" +
			"- No listed node is a cluster member yet.\n\n" +
			"If either condition does not hold, the node joins the cluster through the listed nodes, and gets a new " +
			"ID.\n\n" +
			"A node that is already a cluster member ignores the list. A new cluster is created only if all listed " +
			"nodes are running with empty data directories."},
	{name: "join", isList: true,
		flagUsage: "join an existing cluster through these nodes: peer or client addresses (host:port,...)",
		docsDescription: "List at most 16 addresses. `join` cannot be combined with `bootstrap`. Do not set " +
			"`node-id` when a node joins with an empty data directory, because the cluster assigns the ID.\n\n" +
			"Existing members need `join` if a majority of the nodes [change their " +
			"addresses](scaling.md#changing-node-addresses) at the same time, because the nodes then cannot find " +
			"each other at the addresses that they have stored. On every node, set `join` to the current peer " +
			"addresses of all nodes. Client addresses do not work for this purpose."},
	{name: "rebalance-after", defaultValue: "5m0s",
		flagUsage: "how long the running nodes must be unchanged before replicas are moved automatically",
		docsDescription: "The cluster starts to [rebalance replicas](scaling.md#rebalancing) only after the set of " +
			"running nodes has stayed the same for this time. The wait starts again when a node joins, restarts, " +
			"goes down or comes back. Without the wait, a rolling restart or an unstable zone would make the cluster " +
			"move replicas back and forth."},
	{name: "finalize-after", defaultValue: "24h",
		flagUsage: "how long all nodes must run a new release before the upgrade is finalized automatically, or never",
		docsDescription: "[Finalization](upgrade.md#finalizing-an-upgrade) ends the time in which you can roll back. " +
			"The longest value of all nodes applies. With `never`, only `mrctl cluster finalize` finalizes."},
	{name: "seal-after", defaultValue: "auto",
		flagUsage: "how long records stay in the journal before they are sorted into sealed files",
		docsDescription: "A node first writes the records of all partitions to one journal, which is divided into " +
			"segments. Later it seals each segment: it copies the records into [sealed " +
			"files](concepts.md#sealed-files), where they are sorted by partition so that old records are faster to " +
			"read.\n\n" +
			"`seal-after` is the time from when the node stops writing to a segment until it seals that segment. " +
			"With `auto`, a segment is sealed after 10 minutes, or earlier if the journal has 16 newer segments " +
			"or the disk is idle."},
	{name: "erase-deadline", defaultValue: "168h0m0s",
		flagUsage: "how long deleted data may stay in the node's files",
		docsDescription: "The node [rewrites the files](erasure.md#files-on-the-nodes) that still hold deleted data " +
			"before this time has passed. With a shorter time, it writes more to the disk. The minimum is 10s."},
	{name: "replace-after", defaultValue: "5m0s",
		flagUsage: "how long a node can be down before its replicas move to other nodes; 0 means never",
		docsDescription: "With a shorter time, the cluster restores the replication factor sooner, but may copy " +
			"replicas needlessly after a brief outage. If a new node takes over the peer address of the node " +
			"that is down, the cluster [replaces the old node](scaling.md#replacing-a-node) without this " +
			"wait."},
	{name: "rack",
		flagUsage: "rack or availability zone of this node; replicas are spread across racks",
		docsDescription: "The value is any UTF-8 text of up to 512 bytes. For replica placement, all nodes that " +
			"have no `rack` are treated as being in the same rack."},
	{name: "config", isPath: true,
		flagUsage: "YAML configuration file, whose keys are the names of these flags",
		docsDescription: "An unknown key in the configuration file is an error. The file cannot contain the key " +
			"`config`."},
	{name: "election-timeout", defaultValue: "1s",
		flagUsage: "how long a follower waits without contact from its leader before it starts an election",
		docsDescription: "The timeout must be between `50ms` and `1m`. Each follower waits a random time between " +
			"one and two election timeouts. A shorter timeout speeds up failover but can mistake a " +
			"slow leader for a failed one. The heartbeat interval is a tenth of the election timeout. " +
			"Use the same value on all nodes."},
	{name: "record-bytes-max", defaultValue: "4MiB",
		flagUsage: "maximum size of a record, counting key, value and headers",
		docsDescription: "If a topic sets `max.message.bytes`, that setting [replaces this " +
			"limit](kafka.md#large-batches) for the topic. You can raise `record-bytes-max` to at most 7 " +
			"MiB. Use the same value on all nodes, because partitions move between nodes."},
	{name: "snapshot-rate", defaultValue: "64MiB",
		flagUsage: "rate limit, in bytes per second, for sending and for receiving Raft snapshots",
		docsDescription: "With a higher rate, new replicas catch up sooner, but snapshots leave less disk and " +
			"network bandwidth for clients."},
	{name: "compaction-rate", defaultValue: "32MiB",
		flagUsage: "rate limit, in bytes per second, for the records that log compaction rewrites",
		docsDescription: "The limit covers all partitions that the node leads. Compacted records are replicated, " +
			"so followers receive and write them too. Raise the rate if compaction falls behind, and " +
			"lower it if compaction slows down clients. See [Log compaction](topics.md#compaction)."},
	{name: "producer-expiry", defaultValue: "7d",
		flagUsage: "how long a partition keeps the deduplication state of an idle producer",
		docsDescription: "Keep `producer-expiry` above the producers' `delivery.timeout.ms`. If a producer retries a " +
			"batch after its state has expired, the partition cannot recognize the duplicate, and can store the " +
			"batch twice.\n\n" +
			"Use the same value on all nodes. If you set the [cluster-wide default](topics.md#cluster-wide-defaults) " +
			"`producer.id.expiration.ms`, it overrides this setting.\n\n" +
			"A partition that tracks [too many producers](limits.md#deleted-topics-and-idle-producers) (about 1 " +
			"million) expires the longest-idle producers early, but normally not within 15 minutes of their last " +
			"append. If `producer-expiry` is between `1s` and `15m`, producers expire after that shorter time " +
			"instead. Such values are meant only for tests."},
	{name: "client-connections-max", defaultValue: "0",
		flagUsage: "maximum connections to --client-addr; 0 derives the limit from memory and the open file limit",
		docsDescription: "If the value is 0, the node allows one connection per MiB of memory, up to half of the " +
			"open file limit. The node budgets 128 KiB per connection, so by default connections can use up to an " +
			"eighth of its memory.\n\n" +
			"If you set a value above half of the open file limit, the node refuses to start.\n\n" +
			"A single client host, such as a gateway or load balancer, can use at most three quarters of the " +
			"connection limit.\n\n" +
			"When the connection limit is reached, the node still accepts 64 extra connections for admin requests, " +
			"so that `mrctl` keeps working. Another 64 extra connections are reserved for other nodes of the " +
			"cluster.\n\n" +
			"The connection limit also applies to each Kafka listener separately. For example, a limit of 1,000 " +
			"allows 1,000 connections to `client-addr`, and another 1,000 to each Kafka listener."},
	{name: "memory", defaultValue: "auto",
		flagUsage: "memory limit of the node, such as 2GiB; auto uses the limit of the container or systemd unit",
		docsDescription: "The limit covers the whole process and must be at least 256MiB. With a limit below 4 GiB, " +
			"the node uses smaller buffers and caches, so it applies backpressure to clients and peers sooner. Log " +
			"compaction uses 1/32 of the limit, but at most 128 MiB, for its map of record keys.\n\n" +
			"The node limits the Go heap to 70% of the memory limit. To choose the heap limit yourself, set the " +
			"`GOMEMLIMIT` environment variable.\n\n" +
			"If `auto` finds no memory limit and `GOMEMLIMIT` is not set, the node sizes its buffers as it would for " +
			"4 GiB and does not limit the Go heap. See [Sizing](sizing.md#memory)."},
	{name: "on-storage-failure", defaultValue: "exit",
		flagUsage: "what the process does after a storage failure: " +
			"exit, or stay (keep running without serving clients)",
		docsDescription: "With `exit`, a storage failure ends the process with exit code 4. After a storage failure, " +
			"check the node's disk before you restart the node.\n\n" +
			"Use `stay` under a supervisor that always restarts an exited process, such as Kubernetes. Otherwise the " +
			"supervisor would restart the node on a disk that may have lost a write. With `stay`, the node stops " +
			"serving but its process keeps running. `/livez` then returns `ok` and `/readyz` returns the storage " +
			"error."},
	{name: "shutdown-wait", defaultValue: "0s",
		flagUsage: "how long a stopping node keeps running while a Raft group needs it for a quorum",
		docsDescription: "After SIGTERM, the node transfers its leaderships. One of its Raft groups may still need " +
			"the node for a quorum, because another replica of that group is down, stopping or lagging. In that " +
			"case, the node keeps serving until the group no longer needs it, for at most `shutdown-wait`.\n\n" +
			"The node does not wait where waiting cannot save the quorum. That is the case for a Raft group with " +
			"fewer than three voters, which needs all of them, and when the whole cluster stops.\n\n" +
			"Set the stop timeout of the supervisor, such as systemd or Kubernetes, to `shutdown-wait` plus 30 " +
			"seconds, so that the supervisor does not kill the node before it has shut down."},
	{name: "log-level", defaultValue: "info",
		flagUsage:       "log level: debug, info, warn or error",
		docsDescription: "The node writes its log to standard error."},
	{name: "log-format", defaultValue: "text",
		flagUsage:       "log format: text or json",
		docsDescription: "Both the text and the JSON format write one line per event."},
	{name: "otlp-endpoint",
		flagUsage: "OTLP endpoint to export traces to, as http://host:port",
		docsDescription: "The node exports over HTTP if the port is 4318, and over gRPC otherwise. To choose the " +
			"protocol yourself, set `OTEL_EXPORTER_OTLP_PROTOCOL`. If `otlp-endpoint` is empty, the " +
			"standard `OTEL_*` environment variables apply. If no OTLP endpoint is configured, " +
			"sampled spans stay in the node's memory, where `mrctl trace` can read them. See " +
			"[Traces](monitoring.md#traces)."},
	{name: "trace-ratio",
		flagUsage: "fraction (0 to 1) of appends to trace when the client sends no trace context",
		docsDescription: "If `trace-ratio` is empty, the `OTEL_TRACES_SAMPLER` environment variable controls " +
			"sampling. If both are unset, the ratio is 0.01 (1% of appends) on a node that exports traces, and 0 on " +
			"a node that does not.\n\n" +
			"An append that carries a trace context follows the client's sampling decision."},
	{name: "client-tls-cert", isPath: true,
		flagUsage: "PEM certificate file for --client-addr; empty means plaintext",
		docsDescription: "This setting requires `client-tls-key`. The file contains the node's certificate followed " +
			"by any intermediate certificates. Enable client TLS on all nodes or on none.\n\n" +
			"The node presents this certificate to clients. The node also uses it as a client certificate when " +
			"connecting to another node's `client-addr`. Connections use TLS 1.3.\n\n" +
			"You can replace a certificate without a restart, because the node checks its certificate, key and CA " +
			"files for changes at each TLS handshake. See [TLS](tls.md)."},
	{name: "client-tls-key", isPath: true,
		flagUsage:       "PEM private key file for --client-tls-cert",
		docsDescription: "Only the user that runs the node should be able to read this file."},
	{name: "client-tls-ca", isPath: true,
		flagUsage: "PEM file with the CAs that sign client certificates; enables mutual TLS for clients",
		docsDescription: "A node also uses these CAs to verify another node's certificate when it connects to " +
			"that node's `client-addr`. If `client-tls-ca` is empty, clients need no certificate, and " +
			"nodes use the system's CAs for that verification."},
	{name: "peer-tls-cert", isPath: true,
		flagUsage: "PEM certificate file for --peer-addr; empty means plaintext",
		docsDescription: "This setting requires `peer-tls-key` and `peer-tls-ca`. Nodes connect to each other with " +
			"mutual TLS 1.3 and verify host names. The certificate must be valid for both server and client " +
			"authentication. A URI subject alternative name such as `multiraftd://node/3` binds the " +
			"certificate to node 3. A certificate that has no `multiraftd://node/` URI is valid for any node."},
	{name: "peer-tls-key", isPath: true,
		flagUsage:       "PEM private key file for --peer-tls-cert",
		docsDescription: "Only the user that runs the node should be able to read this file."},
	{name: "peer-tls-ca", isPath: true,
		flagUsage: "PEM file with the CAs that sign node certificates",
		docsDescription: "Restrict who can obtain certificates from the CAs in `peer-tls-ca`. Any certificate " +
			"from these CAs that allows both server and client authentication lets its holder act as a " +
			"cluster node."},
	{name: "authorization", defaultValue: "auto",
		flagUsage: "whether a new cluster enforces ACLs: on, off, or auto, which means on if --admins is set",
		docsDescription: "A cluster that enforces ACLs denies requests that no ACL allows. It needs `admins` and, " +
			"if `bootstrap` lists more than one node, `client-tls-cert`, `client-tls-key` and `client-tls-ca`.\n\n" +
			"`auto` and `off` have no effect on an existing cluster. `on` makes this node enforce ACLs even while " +
			"the cluster does not. To change all nodes, run `mrctl cluster authorization`. See [ACLs](acls.md)."},
	{name: "admins", isList: true,
		flagUsage: "super users, which bypass ACLs: User:NAME,Group:NAME,...",
		docsDescription: "This setting corresponds to Kafka's `super.users`. `NAME` is a user name, the name of a " +
			"[group of users](acls.md#groups), or the common name or distinguished name of a client " +
			"certificate. Use the same list on all nodes. A new cluster with `admins` enforces ACLs from the start."},
	{name: "user",
		flagUsage: "user name for joining a cluster that has authorization enabled; " +
			"in a new cluster, the name of the first user to create",
		docsDescription: "This setting has two uses, and both need the user's password (see `password-file`):\n\n" +
			"- A new cluster that enforces ACLs creates this user as its first user. Any other new cluster " +
			"refuses the setting.\n" +
			"- A node that joins a cluster with authorization enabled logs in to the other nodes as this user. Once " +
			"the node has a TLS certificate that contains its node ID, it authenticates with that certificate and " +
			"stops using the password.\n\n" +
			"Both `multiraftd` and `mrctl` read the user name from the `MULTIRAFT_USER` environment variable."},
	{name: "password-file", isPath: true,
		flagUsage: "`file` that contains the password for --user",
		docsDescription: "The file contains the password on a single line. Without a password file, the node reads " +
			"the password from the `MULTIRAFT_PASSWORD` environment variable."},
	{name: "audit-log", isPath: true,
		flagUsage: "`file` that records denied requests and cluster changes; empty disables the audit log",
		docsDescription: "The node writes each audit event as one line of JSON. " +
			"The audit log contains no passwords or record data. To rotate the audit log, rename the " +
			"file at any time. The node then creates a new file. See [Audit log](security.md#audit-log)."},
	{name: "http-open", defaultValue: "false", isBool: true,
		flagUsage: "let remote hosts read records and make changes over HTTP while authorization is disabled",
		docsDescription: "By default, while authorization is disabled, only clients on the node's own host can " +
			"read records or make changes over HTTP. The setting has no effect when authorization is " +
			"enabled, because ACLs then control HTTP access. See [Web console](mrctl.md#web-console)."},
	{name: "http-hosts", isList: true,
		flagUsage: "further DNS names by which clients reach --http-addr: NAME,*.DOMAIN,...",
		docsDescription: "Unless ACLs are enforced, the node rejects HTTP requests for [unknown host " +
			"names](http.md#host-names), to prevent DNS rebinding attacks. `*.example.org` stands for all names " +
			"in that domain."},
	{name: "metrics-open", defaultValue: "false", isBool: true,
		flagUsage: "serve /metrics without authentication",
		docsDescription: "`metrics-open` matters only when authorization is enabled. With `metrics-open`, " +
			"unauthenticated clients can see the names of topics and consumer groups in metric labels."},
	{name: "oauth-keys", isPath: true,
		flagUsage: "file or https URL of the JSON Web Key Set (JWKS) used to verify OAuth tokens; empty disables OAuth",
		docsDescription: "When `oauth-keys` is set, clients can authenticate with a token on every protocol. The " +
			"setting requires `oauth-issuer` and `oauth-audience`. The node reloads the keys every 10 " +
			"minutes, and sooner when a token refers to an unknown key. See " +
			"[Authentication](authentication.md)."},
	{name: "oauth-keys-ca", isPath: true,
		flagUsage:       "PEM `file` with the CAs that verify the server of --oauth-keys, instead of the system's",
		docsDescription: "The node reads the file again for each reload of the keys."},
	{name: "oauth-keys-token-file", isPath: true,
		flagUsage: "`file` with a bearer token that the node sends to the server of --oauth-keys",
		docsDescription: "[Kubernetes](authentication.md#kubernetes-service-accounts) requires such a token. The " +
			"node reads the file again for each reload of the keys."},
	{name: "oauth-issuer",
		flagUsage:       "required issuer (iss claim) of OAuth tokens",
		docsDescription: "The node accepts a token only if its `iss` claim matches this value exactly."},
	{name: "oauth-audience",
		flagUsage: "required audience (aud claim) of OAuth tokens",
		docsDescription: "The node accepts a token only if its `aud` claim includes this value. This check rejects " +
			"tokens that were issued for other services."},
	{name: "oauth-client-ids", isList: true,
		flagUsage: "comma-separated IDs of the OAuth clients whose tokens are accepted without an audience",
		docsDescription: "The node accepts a token without `aud` if its `client_id` claim, or else its `azp` claim, " +
			"is in this list. `oauth-audience` is then optional. See " +
			"[Amazon Cognito](authentication.md#amazon-cognito)."},
	{name: "oauth-accept-id-tokens", defaultValue: "false", isBool: true,
		flagUsage: "accept tokens that the provider has marked as ID tokens",
		docsDescription: "Set it only if `oauth-audience` is a client that exists for this cluster alone. See " +
			"[ID tokens](authentication.md#id-tokens)."},
	{name: "oauth-user-claim", defaultValue: "sub",
		flagUsage: "OAuth token claim that contains the user name",
		docsDescription: "If the claim has the value `alice`, ACLs refer to the client as `User:alice`. A " +
			"dotted path selects a nested claim."},
	{name: "oauth-groups-claim",
		flagUsage: "OAuth token claim that lists the user's groups, or none if tokens have no groups",
		docsDescription: "If the claim lists `payments`, the ACLs for `Group:payments` apply. A dotted path such as " +
			"`realm_access.roles` selects a nested claim. Without this setting, the groups of every token " +
			"are unknown, so the deny ACLs of all groups apply to it. See [Single sign-on](authentication.md#oauth)."},
	{name: "oauth-extra-issuers", isPath: true,
		flagUsage: "YAML `file` with further token issuers, whose users and groups begin with the issuer's name",
		docsDescription: "The node reads the file when it starts. See " +
			"[Several issuers](authentication.md#several-issuers)."},
	{name: "console-url",
		flagUsage: "URL at which browsers reach the web console, for signing in with OpenID Connect",
		docsDescription: "The identity provider must allow the redirect URI `URL/oidc/callback`, where `URL` is the " +
			"value of this setting. Use the same URL on all nodes."},
	{name: "oidc-client-id",
		flagUsage: "client ID of the web console at the identity provider; empty disables its single sign-on",
		docsDescription: "With this setting, users can sign in to the web console through an OpenID Connect identity " +
			"provider.\n\n" +
			"The setting requires `console-url`, `oidc-client-secret-file` and `oauth-keys`. The client ID must " +
			"differ from `oauth-audience`."},
	{name: "oidc-client-secret-file", isPath: true,
		flagUsage: "`file` that contains the secret for --oidc-client-id",
		docsDescription: "The file contains the secret on a single line, and the secret must have at least 16 bytes. " +
			"The nodes also derive the key of the web console's session cookies from the secret, so changing " +
			"the secret ends all sessions from single sign-on."},
	{name: "oidc-scopes", defaultValue: "openid,profile,email", isList: true,
		flagUsage: "scopes that the web console requests from the identity provider",
		docsDescription: "If the identity provider sends the groups claim only when a certain scope is requested, " +
			"add that scope to the list."},
	{name: "tls-optional", defaultValue: "false", isBool: true,
		flagUsage: "accept plaintext as well as TLS, while migrating a cluster to TLS",
		docsDescription: "With `tls-optional`, every TLS listener of the node also accepts plaintext " +
			"connections. The node also uses plaintext to connect to nodes that have no TLS yet. " +
			"Without `tls-optional`, you must enable client TLS on all nodes or on none. The same rule " +
			"applies to peer TLS. See [TLS](tls.md) for the migration steps."},
	{name: "as-given", defaultValue: "false", isBool: true,
		flagUsage:       "accept values that look like mistakes, such as a name with typographic quotes",
		docsDescription: "The setting turns off the check for likely mistakes in all other settings."},
	{name: "insecure", defaultValue: "false", isBool: true,
		flagUsage: "allow a non-loopback --peer-addr without authentication or encryption",
		docsDescription: "Use `insecure` only on a trusted network, because any host that can reach the peer " +
			"address can impersonate a node. You also need `insecure` when you combine peer TLS with " +
			"`tls-optional`, because the peer address then still accepts plaintext."},
}, remoteStorageSettings...)

func defineStartFlags(f *pflag.FlagSet) { defineSettingFlags(f, defaultSettings()) }

// defineSettingFlags defines a flag for each setting, with the default from defaults.
func defineSettingFlags(f *pflag.FlagSet, defaults mergedSettings) {
	for _, s := range allSettings {
		switch {
		case s.isBool:
			f.Bool(s.name, defaults.Text(s.name) == "true", s.flagUsage)
		case s.isPerListener:
			f.Var(new(joinedFlag), s.name, s.flagUsage)
		default:
			f.String(s.name, defaults.Text(s.name), s.flagUsage)
		}
	}
}

// settingValue is the effective text of a setting and its source: a flag, an environment variable,
// a line of the file, or the default.
type settingValue struct{ text, source string }

const sourceDefault = "default"

// mergedSettings maps each setting's name to its effective value.
type mergedSettings map[string]settingValue

// Text returns the effective text of a setting.
func (e mergedSettings) Text(key string) string { return e[key].text }

// flagNameWithSource returns the prefix of an error message about a setting, such as "--node-id
// (node.yaml:3)".
func (e mergedSettings) flagNameWithSource(key string) string {
	return "--" + key + e.parenthesizedSource(key)
}

// parenthesizedSource returns the source of a setting in parentheses, such as " (node.yaml:3)". It
// returns "" if the value came from a flag or is the default.
func (e mergedSettings) parenthesizedSource(key string) string {
	if from := e[key].source; from != sourceDefault && from != flagSourceLabel(key) {
		return fmt.Sprintf(" (%s)", from)
	}
	return ""
}

// addSettingSourceToError inserts a setting's source, such as a file and line, into an error
// message that starts with the setting's flag name.
func (e mergedSettings) addSettingSourceToError(problem string) string {
	for _, s := range allSettings {
		rest, ok := strings.CutPrefix(problem, "--"+s.name)
		if ok && (strings.HasPrefix(rest, " ") || strings.HasPrefix(rest, ":")) {
			return e.flagNameWithSource(s.name) + rest
		}
	}
	return problem
}

func flagSourceLabel(key string) string { return "flag --" + key }

func isSetting(key string) bool { return findSetting(key).name != "" }

// findSetting returns the setting with the given name, or the zero value if there is none.
func findSetting(key string) settingDefinition {
	i := slices.IndexFunc(allSettings, func(s settingDefinition) bool { return s.name == key })
	if i < 0 {
		return settingDefinition{}
	}
	return allSettings[i]
}

// expandPaths expands a leading ~ in every path setting, because the shell does not expand ~ in a
// configuration file or after "--data-dir=".
func (e mergedSettings) expandPaths() (problems []string) {
	for _, s := range allSettings {
		if !s.isPath {
			continue
		}

		v := e[s.name]
		path, err := s.mapPaths(v.text, cliutil.ExpandHome)
		if err != nil {
			problems = append(problems, fmt.Sprintf("%s %s: %v", e.flagNameWithSource(s.name), v.text, err))
		}
		e[s.name] = settingValue{path, v.source}
	}
	return problems
}

// mapPaths returns the value of a path setting, with convert applied to each path in it.
func (s settingDefinition) mapPaths(text string, convert func(path string) (string, error)) (string, error) {
	if !s.isPerListener {
		return convert(text)
	}

	entries := parseListenerEntries(text)
	for i, entry := range entries {
		path, err := convert(entry.value)
		if err != nil {
			return text, err
		}
		entries[i].value = path
	}
	return formatListenerEntries(entries), nil
}
