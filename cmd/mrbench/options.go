package main

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

const (
	defaultAddrs           = "127.0.0.1:7071,127.0.0.1:7072,127.0.0.1:7073"
	defaultRunDuration     = 10 * time.Second // when neither --records nor --duration is given
	valueBytesMax          = 64 << 20
	inFlightRecordsFlagMax = 1 << 24
	unreachableTimeoutMax  = 2 * time.Second
)

// options holds mrbench's flags. Every subcommand accepts every flag, so that a command line can be
// reused by changing only the subcommand. The read subcommand ignores the flags for producing.
type options struct {
	nodeAddrs, tlsServerName          string
	tls                               tlsfiles.Paths
	login                             cliutil.LoginFlags
	topic                             string
	createTopic                       bool
	partitionCount, replicationFactor uint32
	recordLimit                       uint64
	runDuration                       time.Duration
	stopAtStdinEOF                    bool
	valueBytes                        int
	clientCount, inFlightRecordsMax   int
	appendRPCMode                     string
	recordsPerSecond                  float64
	verifyAfterRun                    bool
	batchBytes                        int
	useTextPayload                    bool
	compressionName                   string
	compression                       client.Compression
	linger, requestTimeout            time.Duration
	outputFormat                      string

	// dialOptions has no flag. Tests set it to connect over an in-memory network.
	dialOptions []grpc.DialOption
}

func (o *options) bindFlags(f *pflag.FlagSet) {
	f.StringVar(&o.nodeAddrs, "addr", cmp.Or(os.Getenv(cliutil.AddrEnv), defaultAddrs),
		"comma-separated client (gRPC) addresses of one or more nodes (environment "+cliutil.AddrEnv+")")
	f.StringVar(&o.tls.CA, "tls-ca", cmp.Or(os.Getenv(cliutil.TLSCAEnv), cliutil.LocalNodeTLSFile("ca.crt")),
		"PEM `file` with the CA that signed the node certificates; enables TLS (environment "+cliutil.TLSCAEnv+")")
	f.StringVar(&o.tls.Cert, "tls-cert", cmp.Or(os.Getenv(cliutil.TLSCertEnv), cliutil.LocalNodeTLSFile("node.crt")),
		"PEM `file` with the client certificate for mutual TLS (environment "+cliutil.TLSCertEnv+")")
	f.StringVar(&o.tls.Key, "tls-key", cmp.Or(os.Getenv(cliutil.TLSKeyEnv), cliutil.LocalNodeTLSFile("node.key")),
		"PEM `file` with the private key for --tls-cert (environment "+cliutil.TLSKeyEnv+")")
	f.StringVar(&o.tlsServerName, "tls-server-name", os.Getenv(cliutil.TLSServerNameEnv),
		"host `name` that the nodes' certificates must match, instead of the host in --addr. Enables TLS; "+
			"without --tls-ca, the system CAs are used (environment "+cliutil.TLSServerNameEnv+")")
	o.login.Bind(f)
	f.StringVar(&o.topic, "topic", "", "topic name (required)")
	f.BoolVar(&o.createTopic, "create", false, "create the topic if it does not exist (append and mixed commands only)")
	f.Uint32Var(&o.partitionCount, "partitions", 0,
		"number of partitions for --create; an existing topic must have exactly this many (0 accepts any count)")
	f.Uint32Var(&o.replicationFactor, "replicas", 3, "replication factor for --create")
	f.Uint64Var(&o.recordLimit, "records", 0, "stop after this many records, across all clients")
	cliutil.DurationVar(f, &o.runDuration, "duration", 0,
		"how long to run the benchmark (default for the append and mixed commands: "+
			"10s, unless --records or --until-eof is set)")
	f.BoolVar(&o.stopAtStdinEOF, "until-eof", false,
		"stop when standard input is closed (append and mixed commands only)")
	cliutil.SizeVar(f, &o.valueBytes, "size", 128, "size of each record value in bytes")
	f.IntVar(&o.clientCount, "clients", 16,
		"number of producers; for the read command, the number of partitions read concurrently")
	f.IntVar(&o.inFlightRecordsMax, "window", 16384, "maximum number of unacknowledged records, across all clients")
	f.StringVar(&o.appendRPCMode, "mode", "stream",
		"how producers send batches: stream (a streaming RPC) or unary (one RPC per batch)")
	f.Float64Var(&o.recordsPerSecond, "rate", 0, "target records per second, across all clients; 0 means unlimited")
	f.BoolVar(&o.verifyAfterRun, "verify", false,
		"read the records back, and exit with code 1 if any are missing, duplicated, modified or reordered")
	cliutil.SizeVar(f, &o.batchBytes, "batch-bytes", 256<<10, "maximum batch size in bytes")
	f.BoolVar(&o.useTextPayload, "text", false,
		"fill record values with text that resembles application logs, instead of incompressible random bytes")
	f.StringVar(&o.compressionName, "compress", "none",
		"batch compression: none, gzip, snappy, lz4 or zstd; any codec other than none also turns on --text")
	cliutil.DurationVar(f, &o.linger, "linger", 2*time.Millisecond,
		"how long a producer waits for more records before it sends a batch")
	cliutil.DurationVar(f, &o.requestTimeout, "timeout", 30*time.Second,
		"fail if a request has not succeeded after this time")
	f.StringVarP(&o.outputFormat, "output", "o", "text", "output format: text or json")
}

// validate reports all invalid flags in one error. producesRecords is true for the append and mixed
// commands.
func (o *options) validate(producesRecords bool) error {
	var errs []error
	refuse := func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}

	refuse(o.topic == "", "--topic is required")
	refuse(o.outputFormat != "text" && o.outputFormat != "json", "-o must be text or json, not %q", o.outputFormat)
	refuse(o.appendRPCMode != "stream" && o.appendRPCMode != "unary", "--mode must be stream or unary, not %q",
		o.appendRPCMode)
	refuse(o.clientCount < 1 || o.clientCount > load.ClientsMax, "--clients must be between 1 and %d, not %d",
		load.ClientsMax, o.clientCount)
	refuse(o.runDuration < 0 || o.linger < 0 || o.recordsPerSecond < 0,
		"--duration, --linger and --rate cannot be negative")
	refuse(o.requestTimeout <= 0, "--timeout must be positive")
	var err error
	o.compression, err = recordbatch.ParseCodec(o.compressionName)
	refuse(err != nil, "--compress must be gzip, snappy, lz4, zstd or none, not %q", o.compressionName)
	o.useTextPayload = o.useTextPayload || o.compression != client.NoCompression

	if producesRecords {
		refuse(o.createTopic && (o.partitionCount == 0 || o.replicationFactor == 0),
			"--create needs --partitions and --replicas to be at least 1")
		refuse(o.valueBytes < 0 || o.valueBytes > valueBytesMax, "--size must be between 0 and %d bytes, not %d",
			valueBytesMax, o.valueBytes)
		refuse(o.inFlightRecordsMax < o.clientCount || o.inFlightRecordsMax > inFlightRecordsFlagMax,
			"--window must be between the number of clients (%d) and %d, not %d",
			o.clientCount, inFlightRecordsFlagMax, o.inFlightRecordsMax)
		refuse(o.batchBytes < 1, "--batch-bytes must be positive")
		refuse(o.verifyAfterRun && o.valueBytes < load.ValueHeaderBytes, "--verify needs a --size of at least %d bytes",
			load.ValueHeaderBytes)
		if o.recordLimit == 0 && o.runDuration == 0 && !o.stopAtStdinEOF {
			o.runDuration = defaultRunDuration
		}
	} else {
		refuse(o.createTopic, "--create cannot be used with the read command: a new topic has no records")
	}

	return asUsageError(errors.Join(errs...))
}

// newPayload returns the generator of record values for a new run.
func (o *options) newPayload() *load.Payload {
	if o.useTextPayload {
		return load.NewTextPayload(rand.Uint32(), o.valueBytes)
	}
	return load.NewPayload(rand.Uint32(), o.valueBytes)
}

// openClient returns a new client with its own connections.
func (o *options) openClient() (*client.Client, error) {
	var addrs []string
	for a := range strings.SplitSeq(o.nodeAddrs, ",") {
		addrs = append(addrs, strings.TrimSpace(a))
	}

	if err := cliutil.ExpandHomeInPaths(&o.tls.CA, &o.tls.Cert, &o.tls.Key); err != nil {
		return nil, asUsageError(err)
	}

	secure, faults := tlsfiles.ForClient(o.tls, o.tlsServerName)
	if len(faults) > 0 {
		return nil, asUsageError(errors.New(strings.Join(faults, "; ")))
	}

	password, err := o.login.Password()
	if err == nil && password == "" && o.login.User != "" {
		err = errors.New("--user needs a password: use --password-file or set MULTIRAFT_PASSWORD")
	}
	if err != nil {
		return nil, asUsageError(err)
	}

	token, err := o.login.TokenSource()
	if err != nil {
		return nil, asUsageError(err)
	}

	c, err := client.Open(client.Config{Addrs: addrs, TLS: secure, User: o.login.User, Password: password, Token: token,
		UnreachableTimeout: o.unreachableTimeout(), DialOptions: o.dialOptions})
	return c, asUsageError(err)
}

// unreachableTimeout returns how long the client keeps trying when no node responds. It is shorter
// than --timeout, so that the command fails with exitUnreachable and not with a timeout.
func (o *options) unreachableTimeout() time.Duration {
	return min(unreachableTimeoutMax, o.requestTimeout/2)
}

// producerConfig returns the configuration of one producer. The buffer is large enough for all the
// in-flight records that --window allows, so the buffer never limits the benchmark.
func (o *options) producerConfig(onAck func(client.Ack)) client.ProducerConfig {
	linger := o.linger
	if linger == 0 {
		// "--linger 0" means no lingering, which the client library expresses with a negative
		// value.
		linger = -1
	}

	return client.ProducerConfig{
		BatchBytes:      o.batchBytes,
		Linger:          linger,
		DeliveryTimeout: o.requestTimeout,
		Unary:           o.appendRPCMode == "unary",
		OnAck:           onAck,
		Compression:     o.compression,
		BufferBytes:     max(bufferBytesMin, o.inFlightRecordsMax/o.clientCount*(o.valueBytes+recordOverheadBytes)),
	}
}
