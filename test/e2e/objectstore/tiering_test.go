package objectstore

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	tieredPartitions = 3
	tieredValueBytes = 10_000
	localRoundsMax   = 3
)

var quickOffloadFlags = []string{"--remote-storage", "s3://" + bucket + "/prod", "--remote-verify-after", "2s"}

// tieredFixture is a cluster with Kafka listeners whose remote storage is the object store.
type tieredFixture struct {
	*fixture
	brokers []string
}

func newTieredFixture(t *testing.T, secret string, flags ...string) *tieredFixture {
	return startTieredCluster(newObjectStore(t), 0, secret, flags...)
}

// startTieredCluster gives each node a file system of diskBytes, unless that is 0. Those need root.
func startTieredCluster(store *objectStore, diskBytes int, secret string, flags ...string) *tieredFixture {
	t := store.T
	r := &tieredFixture{fixture: &fixture{objectStore: store, binDir: os.Getenv("S3_TEST_BIN")}}
	r.ctx = t.Context()
	kafkaPort, err := localcluster.FreePorts(3)
	testkit.Must(t, err)

	config := localcluster.Config{
		Bin: r.binDir, Dir: t.TempDir(), NodeFlags: map[int][]string{},
		Flags: append(flags, "--s3-endpoint", r.url()),
		Env:   []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secret},
	}
	for i := range 3 {
		r.brokers = append(r.brokers, fmt.Sprint("127.0.0.1:", kafkaPort+i))
		config.NodeFlags[i+1] = []string{"--kafka-addr", r.brokers[i]}
	}

	r.cluster, err = localcluster.New(config)
	testkit.Must(t, err)
	for id := 1; id <= 3 && diskBytes > 0; id++ {
		dir := r.cluster.DataDir(id)
		testkit.Must(t, os.MkdirAll(dir, 0o700))
		mount := exec.Command("mount", "-t", "tmpfs", "-o", fmt.Sprint("mode=700,size=", diskBytes), "tmpfs", dir)
		testkit.Must(t, mount.Run())
		t.Cleanup(func() { testkit.Must(t, exec.Command("umount", dir).Run()) })
	}

	t.Cleanup(func() { testkit.Must(t, r.cluster.Close()) })
	testkit.Must(t, r.cluster.StartAll())
	testkit.Must(t, r.cluster.WaitHealthy(r.ctx))
	return r
}

func TestTieredStoragePageRunsAsPrinted(t *testing.T) {
	page, err := os.ReadFile("../../../docs/tiered-storage.md")
	testkit.Must(t, err)

	// The test's object store has another bucket and endpoint.
	flags := regexp.MustCompile(`multiraftd start \.\.\. (.*) --s3-endpoint \S+`).FindSubmatch(page)[1]
	r := newTieredFixture(t, secretKey, strings.Fields(strings.Replace(string(flags), "logs", bucket, 1))...)

	commands := regexp.MustCompile(`(?m)^ *mrctl (.*)$`).FindAllSubmatch(page, -1)
	if len(commands) < 6 {
		t.Fatalf("the page has %d mrctl commands, want at least 6", len(commands))
	}
	for _, command := range commands {
		// The restore needs the bucket of a lost cluster, and has its own tests.
		if args := strings.Fields(string(command[1])); args[0] != "restore" {
			r.mustRunMrctl(r.cluster, args...)
		}
	}
}

func TestWrongBucketSettingsAreReported(t *testing.T) {
	for want, tc := range map[string][2]string{
		"AWS_SECRET_ACCESS_KEY": {bucket, "wrong-" + secretKey},
		"Bucket name":           {"x", secretKey},
	} {
		t.Run(want, func(t *testing.T) {
			r := newTieredFixture(t, tc[1], "--remote-storage", "s3://"+tc[0]+"/prod")
			r.mustRunMrctl(r.cluster, "topic", "create", "events", "--partitions", "3", "--local-retention", "1s")
			r.waitUntil("health and the log name the cause", func() error {
				report, _, err := r.runMrctl(r.cluster, "cluster", "health")
				output := report + r.cluster.LogTail(1)
				if strings.Contains(output, secretKey) {
					t.Fatalf("the output has the secret key:\n%s", output)
				}
				if err == nil || !strings.Contains(report, "cannot use the remote storage s3://"+tc[0]) ||
					!strings.Contains(report, want) ||
					!strings.Contains(r.cluster.LogTail(1), "cannot use the remote storage") {
					return fmt.Errorf("health ended with %v:\n%s", err, output)
				}
				return nil
			})
			r.produce(r.newKafkaClient(), 0, 10)
		})
	}
}

func (r *tieredFixture) newKafkaClient(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(r.brokers...), kgo.MaxBufferedRecords(1000),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MetadataMinAge(100*time.Millisecond))...)
	testkit.Must(r, err)
	r.Cleanup(cl.Close)
	return cl
}

// tieredValue returns the value of the i-th record, which is i followed by random letters.
func tieredValue(i int) []byte {
	value := fmt.Appendf(make([]byte, 0, tieredValueBytes), "%09d ", i)
	for random := rand.NewPCG(uint64(i), 0); len(value) < tieredValueBytes; {
		value = strconv.AppendUint(value, random.Uint64()|1<<63, 36)
	}
	return value
}

// produce writes the records in [from, to) with an idempotent producer, in turn to each partition.
func (r *tieredFixture) produce(cl *kgo.Client, from, to int) {
	for i := from; i < to; i++ {
		record := &kgo.Record{Topic: "events", Partition: int32(i % tieredPartitions), Value: tieredValue(i)}
		cl.Produce(r.ctx, record, func(_ *kgo.Record, err error) {
			if err != nil {
				r.Errorf("record %d: %v", i, err)
			}
		})
	}
	if err := cl.Flush(r.ctx); err != nil {
		r.Error(err)
	}
}

// recordChecker checks that a consumer gets every record once, in the order of its partition.
type recordChecker struct {
	*testing.T
	countByPartition [tieredPartitions]int
	count            int
}

func (c *recordChecker) check(value []byte) {
	i, err := strconv.Atoi(string(value[:min(len(value), 9)]))
	testkit.Must(c, err)

	p := i % tieredPartitions
	if want := c.countByPartition[p]*tieredPartitions + p; string(value) != string(tieredValue(want)) {
		c.Fatalf("got the value %.30q, want record %d", value, want)
	}
	c.countByPartition[p]++
	c.count++
}

func (c *recordChecker) checkOutput(cmd *exec.Cmd) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	testkit.Must(c, err)
	testkit.Must(c, cmd.Start())

	lines := bufio.NewScanner(stdout)
	for lines.Scan() {
		c.check(lines.Bytes())
	}
	testkit.Must(c, lines.Err())
	if err := cmd.Wait(); err != nil {
		c.Fatalf("the consumer %v failed: %v\n%s", cmd.Args, err, &stderr)
	}
}

func (r *tieredFixture) dataDirBytes(id int) (bytes int64) {
	testkit.Must(r, filepath.WalkDir(r.cluster.DataDir(id), func(_ string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = e.Info()
		}
		if os.IsNotExist(err) { // the node has just deleted the file
			return nil
		}
		if err == nil {
			bytes += info.Size()
		}
		return err
	}))
	return bytes
}

// remoteRecords returns how many records no replica has any more.
func (r *tieredFixture) remoteRecords() (count int) {
	var topic struct {
		Partitions []struct {
			Tiering struct {
				RemoteEnd int `json:"remote_end"`
			}
		}
	}
	testkit.Must(r, json.Unmarshal([]byte(r.mustRunMrctl(r.cluster, "topic", "describe", "events", "-o=json")), &topic))
	for _, p := range topic.Partitions {
		count += p.Tiering.RemoteEnd
	}
	return count
}

func (r *tieredFixture) awaitRemoteRecords(want int) {
	r.waitUntil(fmt.Sprint(want, " records are remote"), func() error {
		if n := r.remoteRecords(); n < want {
			return fmt.Errorf("%d are", n)
		}
		return nil
	})
}

// killWhileProducing kills a node or the object store once per round, while each round writes its
// records. As with small disks, the writes wait while more than localRoundsMax rounds are still local.
// It returns the largest size that a data directory had after a round.
func (r *tieredFixture) killWhileProducing(rounds, recordsPerRound int) (peakBytes int64) {
	cl, random := r.newKafkaClient(), testkit.Rand()
	for round := range rounds {
		var producer sync.WaitGroup
		producer.Go(func() { r.produce(cl, round*recordsPerRound, (round+1)*recordsPerRound) })

		// The kill falls into the writes, or into the uploads after them.
		<-time.After(time.Duration(random.Int64N(int64(2 * time.Second))))
		if id := 1 + random.IntN(3); round%5 == 4 {
			r.stop()
			r.start()
		} else {
			_, err := r.cluster.Kill(id)
			testkit.Must(r, err)
			testkit.Must(r, r.cluster.Start(id))
		}

		producer.Wait()
		testkit.Must(r, r.cluster.UnexpectedExitError())
		peakBytes = max(peakBytes, r.dataDirBytes(1), r.dataDirBytes(2), r.dataDirBytes(3))
		r.awaitRemoteRecords((round + 1 - localRoundsMax) * recordsPerRound)
	}
	return peakBytes
}

func TestTieredRecordsSurviveKills(t *testing.T) {
	rounds, recordsPerRound := testkit.QuickOrLong(10, 100), testkit.QuickOrLong(1500, 6000)
	total := rounds * recordsPerRound
	diskBytes := testkit.QuickOrLong(0, total*tieredValueBytes/10)

	r := startTieredCluster(newObjectStore(t), diskBytes, secretKey, quickOffloadFlags...)
	r.mustRunMrctl(r.cluster, "topic", "create", "events", "--partitions", fmt.Sprint(tieredPartitions),
		"--local-retention", "1s", "--config", "segment.ms=5s", "--config", "segment.bytes=8MiB")
	peakBytes := r.killWhileProducing(rounds, recordsPerRound)
	t.Logf("wrote %d MB through %d kills; the largest data directory had %d MB",
		total*tieredValueBytes/1e6, rounds, peakBytes/1e6)

	r.awaitRemoteRecords(total)
	t.Log(r.mustRunMrctl(r.cluster, "remote", "verify", "events"))

	brokers := strings.Join(r.brokers, ",")
	for name, read := range map[string]func(context.Context, *recordChecker){
		"franz-go": func(ctx context.Context, c *recordChecker) {
			for cl := r.newKafkaClient(kgo.ConsumeTopics("events")); c.count < total; {
				fetches := cl.PollFetches(ctx)
				testkit.Must(c, fetches.Err())
				fetches.EachRecord(func(record *kgo.Record) { c.check(record.Value) })
			}
		},
		"mrctl": func(ctx context.Context, c *recordChecker) {
			c.checkOutput(r.cluster.MrctlCommand(ctx, "consume", "events", "--from", "earliest"))
		},
		"librdkafka": func(ctx context.Context, c *recordChecker) {
			c.checkOutput(exec.CommandContext(ctx, "kcat", "-C", "-e", "-q", "-b", brokers, "-t", "events"))
		},
		"Java": func(ctx context.Context, c *recordChecker) {
			c.checkOutput(exec.CommandContext(ctx, "java", "-cp", filepath.Join(r.binDir, "kafka", "server", "*"),
				"org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", brokers, "--topic", "events",
				"--from-beginning", "--max-messages", fmt.Sprint(total)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()

			c := &recordChecker{T: t}
			if read(ctx, c); c.count != total {
				t.Errorf("read %d records, want %d", c.count, total)
			}
		})
	}
}
