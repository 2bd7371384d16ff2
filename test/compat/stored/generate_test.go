package stored

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/compat/appender"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	basePort  = 9400
	kafkaPort = 9420
)

// releaseHosts gives the nodes of each release their own loopback addresses. "multiraftd recover"
// dials the stored peer addresses, and must not reach the server of another test.
type releaseHosts raftcore.Version

func (h releaseHosts) IP(host int) string { return fmt.Sprintf("127.42.%d.%d", h, host) }

func (releaseHosts) Command(ctx context.Context, _ int, name string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, name, args...)
}

// generator writes to a cluster of one release, and lists what it wrote in the fixture's Data.
type generator struct {
	*fixture
	t       *testing.T
	ctx     context.Context
	cluster *localcluster.Cluster
	// round is 1 while all nodes run, and 2 after node 3 was killed.
	round int
	// endOffsets holds the next offset of each partition of the topics that mrctl writes.
	endOffsets map[string][]int64
}

// TestGenerateFixture replaces the fixture of the release whose binaries are in $FIXTURE_BIN.
func TestGenerateFixture(t *testing.T) {
	bin := os.Getenv("FIXTURE_BIN")
	if bin == "" {
		t.Skip("run make stored-fixture, which builds a release and passes its path")
	}

	var version raftcore.Version
	_, err := fmt.Sscanf(filepath.Base(bin), "v%d", &version)
	testkit.Must(t, err)
	target, err := filepath.Abs(archivePath(version))
	testkit.Must(t, err)

	// The nodes store their flags, so all paths are relative.
	dir := t.TempDir()
	t.Chdir(dir)
	g := startRelease(t, bin, version)
	g.createTopics()

	g.round = 1
	g.writeRound()
	g.moveRecordsOutOfJournal()
	g.backUp()

	// Node 3 gets a few records that are not sealed before it starts to lag.
	g.appendLines("plain", 0, 5)
	g.kill(3)
	g.round = 2
	g.writeRound()
	if g.has(raftcore.FeatureTransactions) {
		g.leaveTransactionOpen()
	}
	g.deleteTopics()
	g.killWithUncommittedEntries()

	manifest, err := json.Marshal(g.fixture)
	g.must(err)
	g.must(os.WriteFile(manifestFile, manifest, 0o600))
	g.must(os.WriteFile(target, archiveDir(t, dir), 0o644))
}

func startRelease(t *testing.T, bin string, version raftcore.Version) *generator {
	cluster, err := localcluster.New(localcluster.Config{
		Bin: bin, Dir: ".", Nodes: nodeCount, NodeFlags: map[int][]string{},
		BasePort: basePort, Hosts: releaseHosts(version),
	})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, cluster.Close()) })

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	g := &generator{t: t, ctx: ctx, cluster: cluster, endOffsets: map[string][]int64{}, fixture: &fixture{
		ClusterVersion: version,
		Addrs:          map[raftcore.NodeID]nodeAddrs{},
		Data: contents{
			Topics: map[string]*topic{}, DeletedTopics: map[string]*topic{}, Offsets: map[string]int64{},
			Sequences: map[int64]int32{}, Users: map[string]user{}, ClientQuotas: map[string]float64{},
			Defaults: map[string]string{}, Schemas: map[int]string{},
		},
	}}

	g.must(os.Mkdir(remoteDir, 0o700))
	for id := 1; id <= nodeCount; id++ {
		g.Addrs[raftcore.NodeID(id)] = nodeAddrs{
			Client: cluster.ClientAddr(id), Peer: cluster.PeerAddr(id), HTTP: cluster.HTTPAddr(id),
			Kafka: cluster.Addr(id, kafkaPort),
		}
		g.start(id)
	}

	g.must(cluster.WaitHealthy(ctx))
	if g.has(raftcore.FeatureStoredClusterVersion) {
		g.awaitOutput(fmt.Sprintf(`"version":%d`, version), "cluster status -o json")
		g.must(cluster.WaitHealthy(ctx))
	}
	return g
}

func (g *generator) has(f raftcore.Feature) bool { return g.ClusterVersion.Has(f) }

func (g *generator) must(err error) {
	g.t.Helper()
	testkit.Must(g.t, err)
}

func (g *generator) start(id int) {
	var flags []string
	if g.has(raftcore.FeatureKafkaListener) {
		flags = append(flags, "--kafka-addr", g.cluster.Addr(id, kafkaPort))
	}
	if g.has(raftcore.FeatureSealedFiles) {
		flags = append(flags, "--seal-after", "0")
	}
	if g.has(raftcore.FeatureTieredStorage) {
		flags = append(flags, "--remote-storage", remoteLocation, "--remote-verify-after", "0")
	}

	g.cluster.SetNodeFlags(id, flags)
	g.must(g.cluster.Start(id))
}

func (g *generator) kill(id int) {
	_, err := g.cluster.Kill(id)
	g.must(err)
}

// mrctl runs the release's mrctl with the words of command, and returns its standard output.
func (g *generator) mrctl(stdin, command string) string {
	g.t.Helper()
	cmd := g.cluster.MrctlCommand(g.ctx, strings.Fields(command)...)
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr

	g.t.Log("mrctl", command)
	out, err := cmd.Output()
	if err != nil {
		g.t.Fatalf("mrctl %s: %v: %s%s", command, err, out, &stderr)
	}
	return string(out)
}

func (g *generator) awaitOutput(want, command string) {
	g.t.Helper()
	testkit.Eventually(g.t, "mrctl "+command+" prints "+want, func() error {
		if out := g.mrctl("", command); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

// createTopic creates a topic with unlimited retention.
func (g *generator) createTopic(name string, partitions int) {
	g.mrctl("", fmt.Sprintf("topic create %s --partitions %d --replicas %d", name, partitions, nodeCount))
	g.Data.Topics[name] = &topic{Partitions: make([][]record, partitions), Settings: map[string]string{}}
	g.endOffsets[name] = make([]int64, partitions)
}

func (g *generator) createTopics() {
	g.createTopic("plain", 2)
	g.createTopic("tail", nodeCount)
	g.createTopic("deleted", 1)
	g.createTopic("purged", 1)

	if g.has(raftcore.FeatureKafkaListener) {
		g.createTopic("compressed", 1)
		g.createTopic("trimmed", 1)
		g.createCompactedTopic()
	}
	if g.has(raftcore.FeatureTransactions) {
		g.createTopic("transactions", 1)
		g.createTopic("open", 1)
	}

	if g.has(raftcore.FeatureShareGroups) {
		g.createTopic("jobs", 1)
		g.mrctl("", "queue create "+queueName+" --topic jobs")
		g.Data.Queue = &queue{}
	}
	if g.has(raftcore.FeatureTieredStorage) {
		g.createTopic("tiered", 1)
		g.mrctl("", "topic alter tiered --local-retention 1s --config segment.ms=1s")
	}
}

// writeRound uses each feature of the release once.
func (g *generator) writeRound() {
	for _, name := range []string{"plain", "tail", "deleted", "purged"} {
		for p := range g.Data.Topics[name].Partitions {
			g.appendLines(name, p, 10)
		}
	}

	for _, step := range []struct {
		feature raftcore.Feature
		write   func()
	}{
		{raftcore.FeatureCompression, g.writeCompressedBatches},
		{raftcore.FeatureTopicSettings, g.changeTopicSetting},
		{raftcore.FeatureTopicSettings, g.writeCompactedTopic},
		{raftcore.FeatureDeleteRecords, g.deleteRecords},
		{raftcore.FeatureGroupCoordinators, g.commitOffsets},
		{raftcore.FeatureAccessControl, g.createUser},
		{raftcore.FeatureTransactions, g.writeTransactions},
		{raftcore.FeatureShareGroups, g.runJobs},
		{raftcore.FeatureShareGroups, g.registerSchemas}, // The registry came with the same release.
		{raftcore.FeatureClusterDefaults, g.changeDefault},
		{raftcore.FeatureTieredStorage, func() { g.appendLines("tiered", 0, 10) }},
	} {
		if g.has(step.feature) {
			step.write()
		}
	}
}

// appendLines appends a batch of small records and a batch with a large one. Some releases store
// small entries in the index, and large ones in the journal.
func (g *generator) appendLines(name string, partition, count int) {
	records := &g.Data.Topics[name].Partitions[partition]
	end := &g.endOffsets[name][partition]

	for _, batch := range []struct{ count, padding int }{{count - 1, 0}, {1, 5000}} {
		var lines strings.Builder
		for range batch.count {
			value := fmt.Sprintf("%s-%d-%d%s", name, partition, *end, strings.Repeat("x", batch.padding))
			*records = append(*records, record{Offset: *end, Key: "key", Value: value})
			lines.WriteString(value + "\n")
			*end++
		}
		g.mrctl(lines.String(), fmt.Sprintf("append %s --partition %d --key key", name, partition))
	}
}

func (g *generator) createUser() {
	name := fmt.Sprint("user", g.round)
	u := user{AppendBytesQuota: uint64(g.round) << 20}
	u.Password = strings.TrimSpace(g.mrctl("", "user create "+name+" --generate"))
	g.mrctl("", fmt.Sprintf("user quota %s --append %dMiB", name, g.round))

	principal := "User:" + name
	g.mrctl("", "acl allow "+principal+" read topic:pla*")
	g.mrctl("", "acl deny "+principal+" write topic:plain --from 10.0.0.1")
	g.mrctl("", "acl allow "+principal+" read topic:tail --from 10.0.0.0/8")
	rangeACL := "allow " + principal + " read topic:tail 10.0.0.0/8"
	if !g.has(raftcore.FeatureACLHostRanges) {
		rangeACL += neverMatches
	}
	g.Data.ACLs = append(g.Data.ACLs,
		"allow "+principal+" read topic:pla* *", "deny "+principal+" write topic:plain 10.0.0.1", rangeACL)

	// Releases up to 0.5.0 stored this ACL, but matched no certificate by its distinguished name.
	distinguished := "User:CN=" + name + ",O=Shop"
	g.mrctl("", "acl allow "+distinguished+" read topic:plain")
	g.Data.ACLs = append(g.Data.ACLs, "allow "+distinguished+" read topic:plain *")

	if g.has(raftcore.FeatureGroupPrincipals) {
		u.Groups = []string{"audit"}
		g.mrctl("", "user groups "+name+" audit")
	}
	if g.has(raftcore.FeatureClientQuotas) {
		g.mrctl("", "quota set --for-client "+name+"-export request_percentage=50")
		g.Data.ClientQuotas[name+"-export request_percentage"] = 50
	}
	g.Data.Users[name] = u
}

func (g *generator) changeDefault() {
	g.Data.Defaults["num.partitions"] = fmt.Sprint(5 + g.round)
	g.mrctl("", "cluster defaults num.partitions="+g.Data.Defaults["num.partitions"])
}

func (g *generator) registerSchemas() {
	r := registry{http.DefaultClient, g.cluster.HTTPAddr(1)}
	for kind, text := range map[string]string{
		"AVRO": fmt.Sprintf(`{"type":"fixed","name":"F%d","size":1}`, g.round),
		"PROTOBUF": fmt.Sprintf(
			`syntax = "proto3"; message M%d { map<string, string> tags = 1; message Inner { int32 n = 1; } }`, g.round),
	} {
		id, err := r.register(g.ctx, fmt.Sprint(kind, g.round), kind, text)
		g.must(err)

		// The registry stores its own form of the text.
		g.Data.Schemas[id], err = r.schema(g.ctx, id)
		g.must(err)
	}
}

// moveRecordsOutOfJournal restarts the nodes, which ends their journal segments. It then waits for
// sealed files and tiered records, if the release has them.
func (g *generator) moveRecordsOutOfJournal() {
	if g.has(raftcore.FeatureTieredStorage) {
		g.awaitOutput(fmt.Sprintf(`"remote_end":%d,`, g.endOffsets["tiered"][0]), "topic describe tiered -o json")
	}

	for id := 1; id <= nodeCount; id++ {
		_, err := g.cluster.Stop(id)
		g.must(err)
		g.start(id)
		g.must(g.cluster.WaitHealthy(g.ctx))

		if g.has(raftcore.FeatureSealedFiles) {
			testkit.Eventually(g.t, "the node has a sealed file", func() bool {
				files, err := filepath.Glob(filepath.Join(g.cluster.DataDir(id), "sealed", "*.sealed"))
				g.must(err)
				return len(files) > 0
			})
		}
	}
}

func (g *generator) backUp() {
	g.mrctl("", "backup "+backupDir)

	deepCopy, err := json.Marshal(g.Data)
	g.must(err)
	g.must(json.Unmarshal(deepCopy, &g.Backup))

	// A backup holds no state of producers, no cluster-wide defaults and no aborted records.
	g.Backup.Sequences, g.Backup.Defaults = nil, nil
	for _, backedUp := range g.Backup.Topics {
		backedUp.Uncommitted = nil
	}
}

func (g *generator) deleteTopics() {
	g.mrctl("", "topic delete deleted")
	if g.has(raftcore.FeatureUndeleteTopic) {
		g.Data.DeletedTopics["deleted"] = g.Data.Topics["deleted"]
		g.mrctl("", "topic delete purged --now")
	} else {
		g.mrctl("", "topic delete purged")
	}

	delete(g.Data.Topics, "deleted")
	delete(g.Data.Topics, "purged")
}

// killWithUncommittedEntries kills node 2, lets node 1 append entries that it cannot commit, and
// then kills node 1.
func (g *generator) killWithUncommittedEntries() {
	producer, err := appender.Open(g.ctx, []string{g.cluster.ClientAddr(1)}, "tail")
	g.must(err)
	defer func() { g.must(producer.Close()) }()

	tail := g.Data.Topics["tail"]
	tail.Unacknowledged = "unacknowledged"
	for p := range tail.Partitions {
		g.mrctl("", fmt.Sprintf("partition transfer-leader tail %d --to 1", p))
	}

	g.kill(2)
	ctx, cancel := context.WithTimeout(g.ctx, time.Second)
	defer cancel()

	var appends sync.WaitGroup
	for p := range tail.Partitions {
		appends.Go(func() {
			if err := producer.Append(ctx, p, []byte(tail.Unacknowledged)); err == nil {
				g.t.Errorf("Append(partition %d) succeeded without a quorum", p)
			}
		})
	}

	appends.Wait()
	g.kill(1)
	g.KilledAt = time.Now().UTC()
}
