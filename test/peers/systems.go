package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/test/trial"
)

// concurrentCallsMax limits the calls in flight for systems that take one record per call. It is
// below 5,000, because etcd rejects requests when more entries than that are committed but not
// applied.
const concurrentCallsMax = 4096

// benchmarkedSystem is one benchmarked product in one configuration.
type benchmarkedSystem struct {
	name string
	// fsyncGuarantee describes which replicas have fsynced a record when it is acknowledged.
	fsyncGuarantee string
	// notes describes the settings, the client's batching, and any caveats.
	notes string
	// adaptWorkload, if set, adjusts a workload to the system's limits. It can also skip the
	// workload for this system.
	adaptWorkload func(workload) (adapted workload, skip bool)
	run           func(context.Context, runParams) (trial.Results, error)
	// requiredBinaries lists the third-party binaries that the system needs in thirdPartyBinSubdir.
	// Their module versions are printed with the results. The list is empty if the system needs
	// only multiraftd's own binaries.
	requiredBinaries []string
}

func (s benchmarkedSystem) displayName() string { return s.name }

// runParams holds the parameters of one benchmark run.
type runParams struct {
	workload
	binDir   string
	duration time.Duration
	warmup   time.Duration // unmeasured load before the run, for JIT-compiled systems
}

// runParamsFor returns the run parameters for a workload, adapted to the system.
func (s benchmarkedSystem) runParamsFor(o options, w workload) runParams {
	if s.adaptWorkload != nil {
		w, _ = s.adaptWorkload(w)
	}
	return runParams{workload: w, binDir: o.binDir, duration: o.duration, warmup: o.warmup}
}

const (
	fsyncOnMajority  = "on a majority"
	fsyncOnNoReplica = "none yet"
	fsyncOnISR       = "on all in sync, 2 at least"
)

var systems = []benchmarkedSystem{
	{name: "multiraftd", fsyncGuarantee: fsyncOnMajority, run: newMultiraftdBenchmark(modeStream),
		notes: "Default settings; mrbench, batches of the client up to 256 KiB with a linger of 2 ms; " +
			"none with one record in flight."},
	{
		name:           "multiraftd-single",
		fsyncGuarantee: fsyncOnMajority,
		run:            newMultiraftdBenchmark(modeSingleRecord),
		adaptWorkload:  skipIfOneRecordInFlight,
		notes: "The same without batches of the client: every record is a batch of its own on the stream, " +
			"as NATS's are. A client has 5 of them in flight per partition at most.",
	},
	{
		name:           "multiraftd-unary",
		fsyncGuarantee: fsyncOnMajority,
		run:            newMultiraftdBenchmark(modeUnary),
		adaptWorkload:  limitToOneCallPerClient,
		notes: "The same, every record in a unary call of its own, as etcd's are: " +
			"at most 4,096 callers, one call at a time each.",
	},
	{
		name:             "nats-always",
		fsyncGuarantee:   fsyncOnMajority,
		run:              newNATSBenchmark("always"),
		requiredBinaries: natsBinaries,
		notes: "JetStream, a file stream with 3 replicas per partition, sync_interval: " +
			"always, otherwise default; asynchronous publish, a connection per client. Its client has no batches.",
	},
	{name: "nats-default", fsyncGuarantee: fsyncOnNoReplica, run: newNATSBenchmark(""), requiredBinaries: natsBinaries,
		notes: "The same with the default sync_interval of 2 minutes: " +
			"a majority has written the record and not fsynced it; power loss can take what was acknowledged."},
	{
		name:             "etcd",
		fsyncGuarantee:   fsyncOnMajority,
		run:              runEtcd,
		adaptWorkload:    limitConcurrentCalls,
		requiredBinaries: []string{"etcd", "etcdload"},
		notes: "Default settings but for a quota of 8 GiB. One Raft group: partitions are prefixes of " +
			"keys, a record is a Put of a new key. At most 4,096 concurrent calls; its client has no batches.",
	},
	{
		name:             "dragonboat",
		fsyncGuarantee:   fsyncOnMajority,
		run:              runDragonboat,
		requiredBinaries: []string{"dragonboatload"},
		notes: "Default log store. A library: three NodeHosts and the clients in one process, " +
			"who propose at the leader without a connection; the state machine does nothing. Both are in its favour.",
	},
}

// kafkaSystems lists the systems that `make compare-kafka-fsync` compares. All of them are driven
// by the same Kafka client.
var kafkaSystems = []benchmarkedSystem{
	{
		name:             "multiraftd-kafka",
		fsyncGuarantee:   fsyncOnMajority,
		run:              newKafkaBenchmark(startMultiraftdServers),
		requiredBinaries: []string{kafkaLoadProgram},
		notes: "Default settings and --kafka-addr. All three through franz-go with its default limits: " +
			"idempotent, acks=all, no compression, a linger of 10 ms; none with one record in flight.",
	},
	{
		name:           "kafka-flush",
		fsyncGuarantee: fsyncOnISR,
		run: newKafkaBenchmark(newKafkaServerStarter("min.insync.replicas=2",
			"log.flush.interval.messages=1")),
		requiredBinaries: []string{kafkaLoadProgram, kafkaJarDir},
		notes: "KRaft, three servers that are brokers and controllers, the heap and options of its " +
			"scripts; an fsync per batch, of the log and its three indexes.",
	},
	{
		name:             "kafka-default",
		fsyncGuarantee:   fsyncOnNoReplica,
		run:              newKafkaBenchmark(newKafkaServerStarter("min.insync.replicas=2")),
		requiredBinaries: []string{kafkaLoadProgram, kafkaJarDir},
		notes: "The same as it is installed: it leaves fsyncs to the operating system; " +
			"power loss can take what was acknowledged.",
	},
}

var natsBinaries = []string{"nats-server", "natsload"}

// skipIfOneRecordInFlight skips a workload that has only one record in flight. It is used for
// systems that run with batching disabled. One record in flight is never batched anyway, so the run
// would only repeat the same system's run with batching enabled.
func skipIfOneRecordInFlight(w workload) (workload, bool) { return w, w.recordsInFlight == 1 }

func limitConcurrentCalls(w workload) (workload, bool) {
	w.recordsInFlight = min(w.recordsInFlight, concurrentCallsMax)
	return w, false
}

func limitToOneCallPerClient(w workload) (workload, bool) {
	w, _ = limitConcurrentCalls(w)
	w.clients = w.recordsInFlight
	return w, false
}

// sendMode selects how mrbench sends records.
type sendMode int

const (
	modeStream       sendMode = iota
	modeSingleRecord          // one record per batch
	modeUnary                 // one record per unary call
)

func newMultiraftdBenchmark(m sendMode) func(context.Context, runParams) (trial.Results, error) {
	return func(ctx context.Context, l runParams) (trial.Results, error) {
		return trial.BenchmarkMultiraftd(ctx, trial.Config{
			BinDir:      l.binDir,
			MrbenchDir:  l.binDir,
			MrbenchArgs: append(l.flags("--"), m.flags(l)...),
		})
	}
}

func (m sendMode) flags(l runParams) []string {
	f := []string{"--topic", "compare", "--create", "--replicas", fmt.Sprint(replicationFactor)}
	if m != modeStream {
		f = append(f, "--batch-bytes", "1")
	}
	if m != modeStream || l.recordsInFlight == 1 {
		f = append(f, "--linger", "0")
	}
	if m == modeUnary {
		f = append(f, "--mode", "unary")
	}
	return f
}

// flags returns the flags that mrbench and the other load generators share.
func (l runParams) flags(flagPrefix string) []string {
	var f []string
	for _, one := range []struct {
		name  string
		value any
	}{
		{"partitions", l.partitions},
		{"clients", l.clients},
		{"window", l.recordsInFlight},
		{"size", l.recordBytes},
		{"duration", l.duration},
	} {
		f = append(f, flagPrefix+one.name, fmt.Sprint(one.value))
	}
	return f
}

// thirdPartyBinSubdir is the subdirectory of bin/ with the other systems and their load generators.
const thirdPartyBinSubdir = "peers"

func (l runParams) programPath(program string) string {
	return filepath.Join(l.binDir, thirdPartyBinSubdir, program)
}
