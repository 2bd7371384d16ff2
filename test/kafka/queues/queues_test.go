package queues

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// Two workers split one partition, whose leader is killed while they work on a backlog.
func TestWorkersSurviveLeaderKill(t *testing.T) {
	for _, library := range []string{"java", "librdkafka", "franz-go"} {
		t.Run(library, func(t *testing.T) { testLeaderKill(t, library) })
	}
}

func testLeaderKill(t *testing.T, library string) {
	dir := t.ArtifactDir()
	cluster, admin := harness.StartCluster(t, dir)
	admin.CreateTopic(t, queue, 1, nil)
	mrctl(t, cluster, "queue", "create", queue, "--topic", queue)

	// The batches are compressed and larger than a fetch, so the leader must cut them.
	producer, err := kgo.NewClient(kgo.SeedBrokers(admin.Addrs...), kgo.DefaultProduceTopic(queue))
	testkit.Must(t, err)
	defer producer.Close()

	jobs := 0
	produce := func(count int) {
		var records []*kgo.Record
		for range count {
			records = append(records, &kgo.Record{Key: make([]byte, 100), Value: fmt.Append(nil, jobs)})
			jobs++
		}
		testkit.Must(t, producer.ProduceSync(testkit.Context(t), records...).FirstErr())
	}

	logs := []string{filepath.Join(dir, "worker1.log"), filepath.Join(dir, "worker2.log")}
	for _, log := range logs {
		startWorker(t, library, log, admin.Addrs)
	}

	// awaitWorkers adds jobs until each worker has finished one that it received after the given
	// time.
	awaitWorkers := func(after time.Time) {
		waitUntil(t, "both workers finish jobs", func() bool {
			produce(30)
			return !slices.ContainsFunc(logs, func(log string) bool {
				return len(confirmedTimes(readDeliveries(t, log), after)) == 0
			})
		})
	}
	awaitWorkers(time.Time{})

	leader, _, err := cluster.Leader(testkit.Context(t), queue, 0)
	testkit.Must(t, err)
	produce(3000)
	awaitWorkers(time.Now())

	killedAt, err := cluster.Kill(leader)
	testkit.Must(t, err)
	exitedAt := time.Now()
	awaitWorkers(exitedAt)

	var deliveries []delivery
	waitUntil(t, "every job is delivered", func() bool {
		deliveries = readDeliveries(t, logs...)
		return countJobs(t, deliveries) == jobs
	})

	t.Logf("deliveries resumed %d ms after the kill; %d jobs, %d repeated deliveries",
		slices.Min(confirmedTimes(deliveries, exitedAt))-killedAt.UnixMilli(), jobs, len(deliveries)-jobs)
}

// confirmedTimes returns the times of the confirmed deliveries that were received after a time.
func confirmedTimes(deliveries []delivery, after time.Time) (millis []int64) {
	for _, d := range deliveries {
		if d.isConfirmed && d.receivedMillis > after.UnixMilli() {
			millis = append(millis, d.receivedMillis)
		}
	}
	return millis
}

// countJobs returns the number of distinct jobs, and checks that none was accepted twice.
func countJobs(t *testing.T, deliveries []delivery) int {
	isConfirmed := map[int]bool{}
	for _, d := range deliveries {
		if d.isConfirmed && isConfirmed[d.job] {
			t.Fatalf("job %d has two confirmed accepts, want at most one", d.job)
		}
		isConfirmed[d.job] = isConfirmed[d.job] || d.isConfirmed
	}
	return len(isConfirmed)
}

// Slow, failing and rejected jobs do not hold up the other jobs of Java share consumers.
func TestBadJobsBlockNothing(t *testing.T) {
	cluster, admin := harness.StartCluster(t, t.ArtifactDir())
	options := slices.Concat(harness.JVMOptions, []string{"-Dstall.seconds=30", "-Dbackoff.ms=100"})
	got, err := apachekafka.RunShareProbe(t.Context(), harness.BinDir(t), admin.Addrs, options,
		"slowRecord", "slowWorker", "release", "deadLetterMissing")
	testkit.Must(t, err)

	for figure, want := range map[string]float64{ // order does not matter
		"slowRecord.finished":       19_999,
		"slowWorker.finished":       399,
		"release.attempts":          5,
		"deadLetterMissing.letters": 1,
	} {
		if got[figure] != want {
			t.Errorf("%s = %v, want %v", figure, got[figure], want)
		}
	}

	const backoffMillis = 100 + 200 + 400 + 800
	if got["release.millis"] < backoffMillis {
		t.Errorf("five attempts took %v ms, want at least %d", got["release.millis"], backoffMillis)
	}
	if dead := mrctl(t, cluster, "queue", "dead", "release"); !strings.Contains(dead, apachekafka.ShareProbeValue) {
		t.Errorf("mrctl queue dead = %q, want the released record", dead)
	}
}

func mrctl(t *testing.T, cluster *localcluster.Cluster, args ...string) string {
	t.Helper()
	output, err := cluster.MrctlCommand(testkit.Context(t), args...).CombinedOutput()
	if err != nil {
		t.Fatalf("mrctl %s: %v\n%s", strings.Join(args, " "), err, output)
	}
	return string(output)
}

// waitUntil polls slowly, because each check reads the workers' whole output.
func waitUntil(t *testing.T, what string, check func() bool) {
	t.Helper()
	polls := time.Tick(100 * time.Millisecond)
	testkit.Eventually(t, what, func() bool {
		<-polls
		return check()
	})
}
