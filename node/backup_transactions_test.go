package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const backupInputRecords = 1000

// transactionBackupFixture is a cluster with the filled topic "in" and the empty topic "out".
type transactionBackupFixture struct {
	*testing.T
	ctx     context.Context
	addrs   []string
	client  *client.Client
	inputID uint64
	options backup.Options
}

func withTransactionBackup(t *testing.T, test func(f *transactionBackupFixture)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()

		f := &transactionBackupFixture{T: t, ctx: ctx, addrs: clientAddrs(startCluster(t, 1))}
		f.client = openClient(t, client.Config{Addrs: f.addrs})
		f.options = backup.Options{Dir: t.TempDir(), Keep: backup.KeepAll, Timeout: 2 * time.Second}
		_, err := f.client.FinalizeUpgrade(ctx)
		must(t, err)

		f.createInput()
		f.createTopic("out", 1)
		test(f)
	})
}

func (f *transactionBackupFixture) createTopic(name string, partitions uint32) uint64 {
	id, _, err := f.client.CreateTopic(f.ctx, name, partitions, 1)
	must(f, err)

	return id
}

func (f *transactionBackupFixture) deleteTopic(name string) {
	_, err := f.client.DeleteTopicNow(f.ctx, name)
	must(f, err)
}

func (f *transactionBackupFixture) createInput() {
	f.inputID = f.createTopic("in", 1)
	_, err := f.client.AppendOnce(f.ctx, "in", 0, make([]client.Record, backupInputRecords)...)
	must(f, err)
}

func (f *transactionBackupFixture) commitOffset(group string, offset int64) {
	must(f, f.client.CommitOffsets(f.ctx, group, &multiraftv1.OffsetToCommit{TopicId: f.inputID, Offset: offset}))
}

// begin opens a transaction that writes its ID to the first partitions of a topic.
func (f *transactionBackupFixture) begin(id, topic string, partitions int) (commit func()) {
	transactor, err := f.client.NewTransactor(f.ctx, id, client.TransactorConfig{Timeout: 5 * time.Minute})
	must(f, err)

	written := make(chan struct{})
	release := make(chan struct{})
	done := make(chan error, 1)
	go func() {
		defer transactor.Close()
		done <- transactor.Do(f.ctx, func(tx *client.Tx) error {
			for p := range partitions {
				ticket, err := tx.Append(f.ctx, topic, p, client.Record{Value: []byte(id)})
				if err == nil {
					_, err = ticket.Wait(f.ctx)
				}
				if err != nil {
					return err
				}
			}

			close(written)
			<-release
			return nil
		})
	}()

	select {
	case <-written:
	case err := <-done:
		f.Fatalf("Do(%s) = %v, want an open transaction", id, err)
	}

	commit = sync.OnceFunc(func() {
		close(release)
		err := <-done
		if f.ctx.Err() == nil {
			must(f, err)
		}
	})

	f.Cleanup(commit)

	return commit
}

func (f *transactionBackupFixture) backUp(topics ...string) *backup.Result {
	f.Helper()
	options := f.options
	options.Topics = topics
	result, err := backup.Backup(f.ctx, f.client, options)
	must(f, err)

	return result
}

// wantOffsets runs a backup and checks its committed offsets, formatted as "group=offset".
func (f *transactionBackupFixture) wantOffsets(want string, topics ...string) *backup.Result {
	f.Helper()
	result := f.backUp(topics...)

	var got []string
	for _, t := range result.Manifest.Latest().Topics {
		for _, at := range t.Partitions[0].Positions {
			got = append(got, fmt.Sprintf("%s=%d", at.Group, at.Offset))
		}
	}

	if strings.Join(got, " ") != want {
		f.Errorf("Backup(%q) stored the offsets %q, want %s", topics, got, want)
	}

	return result
}

func (f *transactionBackupFixture) historyFiles() []string {
	files, err := filepath.Glob(filepath.Join(f.options.Dir, "offsets-*"))
	must(f, err)

	return files
}

// restore restores the backup to a new cluster. It returns a client and the values in "out".
func (f *transactionBackupFixture) restore(until time.Time) (c *client.Client, values []string) {
	c = openClient(f.T, client.Config{Addrs: clientAddrs(startCluster(f.T, 1))})
	_, err := backup.Restore(f.ctx, c, backup.RestoreOptions{Dir: f.options.Dir, Until: until})
	must(f, err)

	r, err := c.NewReader(f.ctx, "out", client.ReadConfig{})
	must(f, err)
	defer r.Close()

	for {
		record, err := r.Next(f.ctx)
		if errors.Is(err, io.EOF) {
			return c, values
		}
		must(f, err)
		values = append(values, string(record.Value))
	}
}

func TestBackupTxnFirstRun(t *testing.T) {
	withTransactionBackup(t, func(f *transactionBackupFixture) {
		f.options.Keep = 0
		f.options.Incremental = true
		f.createTopic("wide", 4)
		commitWide := f.begin("slow", "wide", 4)
		var commitOthers []func()
		for _, name := range []string{"a", "b", "c"} {
			f.createTopic(name, 1)
			commitOthers = append(commitOthers, f.begin(name, name, 1))
		}

		f.commitOffset("g", 5)

		began := time.Now()
		result := f.wantOffsets("g=0")
		if took := time.Since(began); took >= 4*f.options.Timeout {
			f.Errorf("Backup() took %v, want one wait of %v", took, f.options.Timeout)
		}

		for _, want := range []string{"wide/3 offsets 0 to 0 (transactional ID slow)", "from the start: g"} {
			if !strings.Contains(strings.Join(result.Notes, "\n"), want) {
				f.Errorf("Backup() warned %q, want %q", result.Notes, want)
			}
		}

		commitWide()
		f.wantOffsets("g=0")

		for _, commit := range commitOthers {
			commit()
		}

		result = f.wantOffsets("g=5")
		if result.Holdback != nil || len(result.Notes) > 0 || len(f.historyFiles()) > 0 {
			f.Errorf("Backup() = %+v with the files %q, want no trace of a holdback", result, f.historyFiles())
		}
	})
}

func TestBackupTxnChangedGroupsAndTopics(t *testing.T) {
	withTransactionBackup(t, func(f *transactionBackupFixture) {
		for _, group := range []string{"busy", "deleted", "idle", "reset"} {
			f.commitOffset(group, 5)
		}

		f.backUp()

		f.begin("slow", "out", 1)
		f.commitOffset("busy", 9)
		f.commitOffset("new", 9)
		f.commitOffset("reset", 2)
		must(f, f.client.DeleteConsumerGroup(f.ctx, "deleted"))

		held := f.wantOffsets("busy=5 idle=5 new=0 reset=0").Holdback
		if got := fmt.Sprint(held.Groups, held.GroupsAtStart); got != "[busy new reset] [new reset]" {
			f.Errorf("Groups, GroupsAtStart = %s, want [busy new reset] [new reset]", got)
		}

		f.deleteTopic("in")
		f.createInput()
		f.commitOffset("busy", 7)
		f.wantOffsets("busy=0", "in", "out")

		f.deleteTopic("out")
		f.createTopic("out", 1)
		f.wantOffsets("busy=7")
	})
}

// A run that omits the output topic must not provide the offsets for a run that includes it.
func TestBackupTxnTopicFilter(t *testing.T) {
	withTransactionBackup(t, func(f *transactionBackupFixture) {
		f.commitOffset("g", 1)
		commit := f.begin("slow", "out", 1)
		f.wantOffsets("g=1", "in") // the open transaction is in a topic that the backup lacks

		f.commitOffset("g", 2)
		f.wantOffsets("g=0")

		options := f.options
		options.Topics = []string{"in"}
		if _, err := backup.Backup(f.ctx, f.client, options); !errors.Is(err, backup.ErrRefused) {
			f.Errorf("Backup(in) with an outdated copy of out = %v, want ErrRefused", err)
		}

		commit()
		f.wantOffsets("g=2")
	})
}

// A job can have written a record behind the open transaction, so it must run again after a restore.
func TestBackupTxnHoldsQueuesBack(t *testing.T) {
	withTransactionBackup(t, func(f *transactionBackupFixture) {
		q := newJobQueue(f.T, f.client)
		q.create(1, 1)
		finishJobs := func(want ...string) {
			q.produce(len(want))
			q.wantJobs(want...)
		}
		wantRestoredJobs := func(want ...string) {
			f.Helper()
			c, _ := f.restore(time.Time{})
			newJobQueue(f.T, c).wantJobs(want...)
		}

		commit := f.begin("first", "out", 1)
		finishJobs("0#1")
		if held := f.backUp().Holdback; held == nil || !slices.Equal(held.Queues, []string{"q"}) {
			f.Errorf("Backup() held back %+v, want the queue q", held)
		}
		wantRestoredJobs("0#1")

		// The state advances although some transaction is always open.
		commit()
		commit = f.begin("second", "out", 1)
		finishJobs("1#1", "2#1")
		f.backUp()
		wantRestoredJobs("1#1", "2#1")

		commit()
		f.backUp()
		wantRestoredJobs()
	})
}

func TestBackupTxnCorruptHistory(t *testing.T) {
	withTransactionBackup(t, func(f *transactionBackupFixture) {
		f.begin("slow", "out", 1)
		f.commitOffset("g", 5)
		f.backUp()

		file := f.historyFiles()[0]
		content, err := os.ReadFile(file)
		must(f, err)
		content[len(content)/2] ^= 1
		must(f, os.WriteFile(file, content, 0o600))

		_, problems, err := backup.Verify(f.ctx, f.options.Dir, nil)
		if err != nil || len(problems) != 1 {
			f.Errorf("Verify() = %v, %v, want one problem", problems, err)
		}

		f.restore(time.Time{})
		f.wantOffsets("g=0")
	})
}

// The output topic and partition appear just before the backup reads the committed offsets.
func TestBackupTxnOutputAddedDuringRun(t *testing.T) {
	withTransactionBackup(t, func(f *transactionBackupFixture) {
		addOutput := sync.OnceFunc(func() {
			f.createTopic("late", 1)
			_, _, err := f.client.AddPartitions(f.ctx, "out", 2)
			must(f, err)

			f.begin("a", "late", 1)()
			f.begin("b", "out", 2)()
			f.commitOffset("g", 1)
		})

		intercept := grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, resp any,
			conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
			if strings.HasSuffix(method, "/ListConsumerGroups") {
				addOutput()
			}
			return invoke(ctx, method, req, resp, conn, options...)
		})

		c := openClient(f.T, client.Config{Addrs: f.addrs, DialOptions: []grpc.DialOption{intercept}})
		result, err := backup.Backup(f.ctx, c, backup.Options{Dir: f.options.Dir, Keep: 1})
		must(f, err)

		if got := result.Manifest.Points[0].Records() - backupInputRecords; got != 3 {
			f.Errorf("Backup() stored %d output records, want 3", got)
		}
	})
}

// copyExactlyOnce writes "group:offset" to "out" for each record of "in", until ctx ends.
func (f *transactionBackupFixture) copyExactlyOnce(ctx context.Context, group string) (err error) {
	transactor, err := f.client.NewTransactor(f.ctx, group, client.TransactorConfig{})
	if err != nil {
		return err
	}
	defer transactor.Close()

	input, err := transactor.NewConsumer(f.ctx, group, []string{"in"}, client.ConsumerConfig{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, input.Close()) }()

	commitInterval := time.NewTicker(300 * time.Millisecond)
	defer commitInterval.Stop()

	for ctx.Err() == nil {
		record, err := input.Next(f.ctx)
		if err != nil {
			return err
		}

		err = transactor.Do(f.ctx, func(tx *client.Tx) error {
			_, err := tx.Append(f.ctx, "out", 0, client.Record{Value: fmt.Appendf(nil, "%s:%d", group, record.Offset)})
			<-commitInterval.C
			return err
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// awaitCommits waits until a consumer group's offset has grown by n.
func (f *transactionBackupFixture) awaitCommits(group string, n int64) {
	committed := func() int64 {
		desc, err := f.client.DescribeConsumerGroup(f.ctx, group)
		must(f, err)

		return desc.GetPositions()[0].GetCommitted()
	}

	want := committed() + n
	testkit.Eventually(f.T, "the copier commits", func() bool { return committed() >= want })
}

// Exactly-once copiers share their output partition with long transactions that overlap, so every
// run is blocked. Every restore must have the output for its offsets, and the offsets must advance.
func TestBackupTxnConcurrentCopiers(t *testing.T) {
	withTransactionBackup(t, func(f *transactionBackupFixture) {
		groups := []string{"a", "b", "c"}
		ctx, stop := context.WithCancel(f.ctx)
		var copiers sync.WaitGroup
		defer copiers.Wait()
		defer stop()

		for _, group := range groups {
			f.commitOffset(group, 0)
			copiers.Go(func() {
				err := f.copyExactlyOnce(ctx, group)
				if err != nil {
					f.Errorf("copier %s failed: %v", group, err)
				}
			})
		}

		checkRestore := func(until time.Time) (total int64, values []string) {
			c, values := f.restore(until)
			for _, group := range groups {
				desc, err := c.DescribeConsumerGroup(f.ctx, group)
				must(f, err)

				committed := desc.GetPositions()[0].GetCommitted()
				total += committed
				for offset := range committed {
					if !slices.Contains(values, fmt.Sprintf("%s:%d", group, offset)) {
						f.Fatalf("Restore(%v): %s is at %d without the output of %d", until, group, committed, offset)
					}
				}
			}

			return total, values
		}

		var totals []int64
		var runs []*backup.Manifest
		commit := f.begin("long-0", "out", 1)
		for run := range 5 {
			f.awaitCommits("a", 3) // these commits lie behind the open transaction
			result := f.backUp()
			if result.Holdback == nil {
				f.Fatalf("run %d has no holdback, want one", run)
			}

			total, _ := checkRestore(time.Time{})
			totals = append(totals, total)
			runs = append(runs, result.Manifest)

			commitNext := f.begin(fmt.Sprint("long-", run+1), "out", 1)
			commit()
			commit = commitNext
		}

		if totals[4] <= totals[3] || totals[3] <= totals[2] {
			f.Errorf("the sums of the restored offsets are %v, want them to grow", totals)
		}

		commit()
		f.awaitCommits("a", 8) // puts the last run's offsets ahead of all restore times
		f.backUp()
		stop()

		checkRestore(runs[4].Ended.Add(time.Second))
		_, values := checkRestore(runs[2].Ended)
		if !slices.Contains(values, "long-2") || slices.Contains(values, "long-3") {
			f.Errorf("Restore(end of run 2) = %q, want long-2, which run 3 copied, and not long-3", values)
		}
	})
}

func TestRestoreUntilRewindsByDefault(t *testing.T) {
	withTransactionBackup(t, func(f *transactionBackupFixture) {
		f.commitOffset("g", 5)
		until := time.Now().Add(2 * time.Second).Truncate(time.Second)
		testkit.Eventually(f.T, "the restore time has passed", func() bool { return time.Since(until) > time.Second })
		f.begin("late", "out", 1)()
		f.backUp()

		for noRewind, want := range map[bool]int64{false: 0, true: 5} {
			c := openClient(f.T, client.Config{Addrs: clientAddrs(startCluster(f.T, 1))})
			options := backup.RestoreOptions{Dir: f.options.Dir, Until: until, NoRewind: noRewind}
			_, err := backup.Restore(f.ctx, c, options)
			must(f, err)

			desc, err := c.DescribeConsumerGroup(f.ctx, "g")
			must(f, err)
			if got := desc.GetPositions()[0].GetCommitted(); got != want {
				f.Errorf("Restore(NoRewind: %v) committed offset %d, want %d", noRewind, got, want)
			}
		}
	})
}
