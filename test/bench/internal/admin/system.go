package admin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/sys/unix"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	baselineName = "baseline"

	superUser = "root"
	password  = "password-of-the-benchmark" // of all users

	// A system counts as calm once its servers use less than calmCPUMax within calmInterval.
	calmInterval = 100 * time.Millisecond
	calmCPUMax   = 25 * time.Millisecond
	calmWaitMax  = 3 * time.Second
)

// kafkaSettings make Kafka tolerate a pause, accept ACLs, and use multiraftd's defaults.
var kafkaSettings = []string{
	"broker.session.timeout.ms=3600000", "controller.quorum.fetch.timeout.ms=3600000",
	"replica.lag.time.max.ms=3600000",
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
	"min.insync.replicas=2", "default.replication.factor=3", "num.partitions=4",
	"group.initial.rebalance.delay.ms=300", "offsets.topic.num.partitions=16",
	"transaction.state.log.num.partitions=16", "share.coordinator.state.topic.num.partitions=16",
	// Otherwise the files of one suite's topics are deleted while a later suite is measured.
	"log.segment.delete.delay.ms=0",
}

// kafkaJVMOptions leave out the info level, at which Kafka logs a line for each item of some requests.
var kafkaJVMOptions = []string{
	"-Xmx1G", "-Xms1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
}

// system is a running cluster with its clients.
type system struct {
	*harness.Cluster
	dir         string // for the files of commands
	isSuperUser bool   // clients log in as superUser
	isPaused    bool

	// entryNode gets the requests that any node can serve. In multiraftd it is never the metadata
	// leader, so that the results include the forwarding that most clients see.
	entryNode int

	kafka        *kgo.Client
	steady       *kgo.Client
	extraClients []*kgo.Client
	rpcByNode    []*rpcClients // empty for Kafka, and with isSuperUser
	sent         sentRequests
	serial       int
}

// startSystem starts a cluster and creates the steady producer's topic. The caller must call close.
func startSystem(ctx context.Context, config harness.Config, enforcesACLs bool) (*system, error) {
	dir, err := os.MkdirTemp("", "multiraftd-bench-admin-")
	if err != nil {
		return nil, err
	}

	s := &system{dir: dir, isSuperUser: enforcesACLs, entryNode: 1}
	if err := s.start(ctx, config); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *system) start(ctx context.Context, config harness.Config) (err error) {
	if s.isSuperUser {
		passwordFile := filepath.Join(s.dir, "password")
		if err := os.WriteFile(passwordFile, []byte(password), 0o600); err != nil {
			return err
		}

		config.Servers = 1 // Several nodes would need TLS, whose cost would hide that of the ACLs.
		config.MrctlFlags = []string{"--user", superUser, "--password-file", passwordFile}
		config.Flags = append([]string{"--admins", "User:" + superUser}, config.MrctlFlags...)
	}

	if s.Cluster, err = harness.Start(ctx, config); err != nil {
		return err
	}
	if config.Binary != "" {
		s.Nodes.SetMrctl(mrctlBeside(config.Binary))
	}

	if s.kafka, err = s.connect(kgo.WithHooks(&s.sent)); err != nil {
		return err
	}
	if s.steady, err = s.connect(); err != nil {
		return err
	}
	if s.Nodes != nil && !s.isSuperUser {
		if err := s.dialNodes(); err != nil {
			return err
		}
	}

	_, err = harness.CreateTopicWithReplicas(ctx, s.kafka, steadyTopic, 1, len(s.Brokers))
	return err
}

func mrctlBeside(multiraftd string) string { return filepath.Join(filepath.Dir(multiraftd), "mrctl") }

// connect returns a new Kafka client, which the caller must close.
func (s *system) connect(opts ...kgo.Opt) (*kgo.Client, error) {
	// The cases of transactions use the first version of that protocol, which has all the requests.
	versions := kversion.Stable()
	for _, key := range []kmsg.Key{kmsg.AddPartitionsToTxn, kmsg.EndTxn, kmsg.TxnOffsetCommit} {
		versions.SetMaxKeyVersion(key.Int16(), 3)
	}
	versions.SetMaxKeyVersion(kmsg.Produce.Int16(), 11)

	defaults := []kgo.Opt{
		kgo.MaxVersions(versions), kgo.DisableClientMetrics(), kgo.RequestTimeoutOverhead(sampleTimeMax),
		kgo.ConnIdleTimeout(5 * time.Minute), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return retryDelay }), kgo.UnknownTopicRetries(-1),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}
	if s.isSuperUser && !slices.ContainsFunc(opts, isLogin) {
		defaults = append(defaults, loginAs(superUser))
	}
	return s.Connect(append(defaults, opts...)...)
}

// login marks the option that makes a client log in.
type login struct{ kgo.Opt }

func loginAs(user string) kgo.Opt {
	return login{kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism())}
}

func isLogin(opt kgo.Opt) bool {
	_, ok := opt.(login)
	return ok
}

// clients returns count Kafka clients, for requests that need their own connections.
func (s *system) clients(count int) ([]*kgo.Client, error) {
	for len(s.extraClients) < count {
		client, err := s.connect(kgo.WithHooks(&s.sent))
		if err != nil {
			return nil, err
		}
		s.extraClients = append(s.extraClients, client)
	}
	return s.extraClients[:count], nil
}

// nextNumber returns a number that it has not returned before.
func (s *system) nextNumber() int {
	s.serial++
	return s.serial
}

func (s *system) uniqueName(prefix string) string {
	return fmt.Sprintf("%s-%d", prefix, s.nextNumber())
}

// runningPIDs returns the current process IDs of the servers, because a case can restart a node.
func (s *system) runningPIDs() []int {
	if s.Nodes == nil {
		return s.PIDs
	}

	pids := generate(len(s.Brokers), func(i int) int { return s.Nodes.PID(i + 1) })
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == 0 })
}

// cpuTime returns the servers' total CPU time. It reads their CPU clocks, because /proc counts in
// steps of 10 ms.
func (s *system) cpuTime() (total time.Duration, _ error) {
	const schedulerClock = 2 // CPUCLOCK_SCHED; the ID is built as in clock_getcpuclockid(3)
	for _, pid := range s.runningPIDs() {
		var t unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|schedulerClock), &t); err != nil {
			return 0, fmt.Errorf("reading the CPU clock of process %d: %w", pid, err)
		}
		total += time.Duration(t.Nano())
	}
	return total, nil
}

// setPaused stops or continues the servers' processes.
func (s *system) setPaused(isPaused bool) error {
	signal := syscall.SIGCONT
	if isPaused {
		signal = syscall.SIGSTOP
	}

	for _, pid := range s.runningPIDs() {
		if err := syscall.Kill(pid, signal); err != nil {
			return fmt.Errorf("sending %v to process %d of %s: %w", signal, pid, s.Name, err)
		}
	}
	s.isPaused = isPaused
	return nil
}

// settle waits until the cluster has finished the work that a pause or a fixture has left.
func (s *system) settle(ctx context.Context) error {
	if len(s.rpcByNode) > 1 {
		if err := eventually(s.chooseEntryNode)(ctx); err != nil {
			return err
		}
	}

	// With thousands of partitions, Kafka can stay busy without any client, so a timeout is no error.
	for start := time.Now(); time.Since(start) < calmWaitMax; {
		before, err := s.cpuTime()
		if err != nil {
			return err
		}
		if err := harness.Sleep(ctx, calmInterval); err != nil {
			return err
		}

		after, err := s.cpuTime()
		if err != nil || after-before < calmCPUMax {
			return err
		}
	}
	return nil
}

// chooseEntryNode fails while a node is down or a Raft group has no leader.
func (s *system) chooseEntryNode(ctx context.Context) error {
	status, err := s.rpc().ClusterStatus(ctx, &multiraftv1.ClusterStatusRequest{})
	if err != nil {
		return err
	}

	isDown := func(n *multiraftv1.NodeInfo) bool { return !n.GetAlive() }
	if slices.ContainsFunc(status.GetNodes(), isDown) || len(status.GetLeaderless()) > 0 {
		return fmt.Errorf("a node is down or a Raft group has no leader: %v", status.GetNodes())
	}

	s.entryNode = int(status.GetMetadataLeader())%len(s.Brokers) + 1
	return nil
}

func (s *system) close() (err error) {
	for _, client := range append(s.extraClients, s.kafka, s.steady) {
		if client != nil {
			client.Close()
		}
	}
	for _, clients := range s.rpcByNode {
		err = errors.Join(err, clients.conn.Close())
	}
	if s.Cluster != nil {
		err = errors.Join(err, s.Close())
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}

// sentRequests records the names of the Kafka requests and RPCs that the clients send.
type sentRequests struct{ names sync.Map }

var _ kgo.HookBrokerWrite = (*sentRequests)(nil)

// OnBrokerWrite records a Kafka request.
func (s *sentRequests) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	s.add(kmsg.NameForKey(key))
}

func (s *sentRequests) add(name string) { s.names.LoadOrStore(name, true) }

func (s *sentRequests) reset() { s.names.Clear() }

// check returns an error unless all the requests were sent since the last reset.
func (s *sentRequests) check(names []string) error {
	for _, name := range names {
		if _, ok := s.names.Load(name); !ok {
			return fmt.Errorf("the timed step sent no %s request", name)
		}
	}
	return nil
}
