package burrow

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const zooKeeperConfig = `dataDir=%s
clientPortAddress=127.0.0.1
clientPort=%d
admin.enableServer=false
`

// burrowConfig shortens Burrow's intervals, so that it evaluates a consumer group within seconds.
const burrowConfig = `[general]
pidfile="%s"
[zookeeper]
servers=["127.0.0.1:%d"]
[httpserver.default]
address="127.0.0.1:%d"
[storage.default]
class-name="inmemory"
intervals=4
[evaluator.default]
class-name="caching"
expire-cache=1
[client-profile.multiraftd]
kafka-version="1.0.0"
[cluster.test]
class-name="kafka"
client-profile="multiraftd"
servers=%[4]s
offset-refresh=1
topic-refresh=2
[consumer.test]
class-name="kafka"
client-profile="multiraftd"
cluster="test"
servers=%[4]s
`

// burrow is a running Burrow with its ZooKeeper.
type burrow struct {
	*harness.JVM // supervises the process, although Burrow is a Go program
	port         int
}

func startBurrow(t *testing.T, dir string, brokers []string) *burrow {
	port, err := localcluster.FreePorts(2)
	testkit.Must(t, err)

	start := func(logName, program string, args ...string) *harness.JVM {
		log := filepath.Join(dir, logName)
		process, err := localcluster.StartProcess(exec.Command(program, args...), log)
		testkit.Must(t, err)
		return harness.AdoptJVM(t, process, log)
	}

	file := filepath.Join(dir, "zoo.cfg")
	testkit.Must(t, os.WriteFile(file, fmt.Appendf(nil, zooKeeperConfig, t.TempDir(), port), 0o600))
	zooKeeper := start("zookeeper.log", "java", slices.Concat(harness.JVMOptions, []string{
		"-cp", "/usr/share/java/zookeeper.jar", "org.apache.zookeeper.server.ZooKeeperServerMain", file,
	})...)
	zooKeeper.WaitUntil(t, "ZooKeeper serves", func() error { return checkZooKeeper(port) })

	servers, err := json.Marshal(brokers)
	testkit.Must(t, err)
	config := fmt.Appendf(nil, burrowConfig, filepath.Join(dir, "burrow.pid"), port, port+1, servers)
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "burrow.toml"), config, 0o600))
	return &burrow{start("burrow.log", "Burrow", "-config-dir", dir), port + 1}
}

// checkZooKeeper asks for the server's status, because ZooKeeper listens before it serves.
func checkZooKeeper(port int) error {
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		return err
	}
	defer conn.Close()

	deadlineErr := conn.SetDeadline(time.Now().Add(time.Second))
	_, writeErr := conn.Write([]byte("srvr"))
	status, err := io.ReadAll(conn)
	if !bytes.Contains(status, []byte("Mode: standalone")) {
		return errors.Join(fmt.Errorf("the status is %q", status), deadlineErr, writeErr, err)
	}
	return nil
}

// partitionStatus is Burrow's evaluation of a consumer group's partition.
type partitionStatus struct {
	Status     string
	Owner      string
	Complete   float64
	CurrentLag int64 `json:"current_lag"`
	End        struct{ Offset, Timestamp int64 }
}

// await waits until Burrow has a full window of commits, the last of them from after the given time, and
// reports the status.
func (b *burrow) await(t *testing.T, group, status string, after time.Time) (got partitionStatus) {
	t.Helper()
	polls := time.Tick(200 * time.Millisecond)
	b.WaitUntil(t, fmt.Sprintf("Burrow reports %s for group %s", status, group), func() (err error) {
		<-polls
		got, err = b.evaluate(group)
		if err == nil && (got.Status != status || got.Complete < 1 || got.End.Timestamp <= after.UnixMilli()) {
			return fmt.Errorf("it reports %+v", got)
		}
		return err
	})
	return got
}

func (b *burrow) evaluate(group string) (partitionStatus, error) {
	c := http.Client{Timeout: testkit.Timeout}
	resp, err := c.Get(fmt.Sprintf("http://127.0.0.1:%d/v3/kafka/test/consumer/%s/lag", b.port, group))
	if err != nil {
		return partitionStatus{}, err
	}
	defer resp.Body.Close()

	var body struct {
		Status struct{ Partitions []partitionStatus }
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		return partitionStatus{}, err
	}
	if n := len(body.Status.Partitions); n != 1 {
		return partitionStatus{}, fmt.Errorf("the response has status %d and %d partitions", resp.StatusCode, n)
	}
	return body.Status.Partitions[0], nil
}

// repeat calls step three times a second until stop is called or the test ends.
func repeat(t *testing.T, step func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ticks := time.Tick(time.Second / 3); ctx.Err() == nil; <-ticks {
			step(t.Context()) // a canceled commit could still be stored after stop has returned
		}
	})

	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// startMember joins a consumer group, and keeps committing the result of offset until stop is called.
func startMember(t *testing.T, brokers []string, group string, offset func() int64) (stop func()) {
	member := harness.NewClient(t, brokers, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	logFailure := func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, _ *kmsg.OffsetCommitResponse, err error) {
		if err != nil && t.Context().Err() == nil {
			t.Logf("a commit of group %s failed: %v", group, err)
		}
	}

	return repeat(t, func(ctx context.Context) {
		offsets := map[string]map[int32]kgo.EpochOffset{topic: {0: {Epoch: -1, Offset: offset()}}}
		member.CommitOffsetsSync(ctx, offsets, logFailure)
	})
}
