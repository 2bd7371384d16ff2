package copies

import (
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	commandTimeout = 30 * time.Second // the default of mrctl
	// bucketDelay is more than the time that a cluster takes to store its committed offsets in its bucket.
	bucketDelay = 15 * time.Second
)

// routes has a function for each route. The function finishes the source's history, sets the trial's want
// and target, and returns the command.
var routes = [copyplan.RouteCount]func(*trial) func(flags) error{
	copyplan.FullRestore:    (*trial).prepareRestore,
	copyplan.TopicRestore:   (*trial).prepareRestore,
	copyplan.RenamedRestore: (*trial).prepareRestore,
	copyplan.RestoreUntil:   (*trial).prepareRestoreUntil,
	copyplan.BucketRestore:  (*trial).prepareBucketRestore,
	copyplan.Mirror:         (*trial).prepareMirror,
	copyplan.Undelete:       (*trial).prepareUndelete,
}

func (tr *trial) backUp(dir string) {
	_, err := backup.Backup(tr.source.ctx, tr.source.Client, backup.Options{Dir: dir, Keep: 5, Timeout: commandTimeout})
	tr.source.must(err)
}

func (tr *trial) prepareRestore() func(flags) error {
	dir := tr.t.TempDir()
	if tr.s.chance(50) {
		tr.backUp(dir)
	}

	tr.source.denyLate()
	tr.source.continueWork()
	tr.source.awaitUploads()
	tr.want = tr.observeSource()
	tr.backUp(dir)
	tr.loseTopics()

	options := backup.RestoreOptions{Dir: dir}
	if tr.s.route != copyplan.FullRestore {
		options.Topics = []string{mainTopic}
	}
	if tr.s.renames {
		options.As = newName
	}
	return tr.restoreCommand(options)
}

func (tr *trial) prepareRestoreUntil() func(flags) error {
	dir := tr.t.TempDir()
	tr.backUp(dir)
	testkit.AdvanceClock(tr.t, time.Second)

	tr.source.denyLate()
	tr.source.continueWork()
	tr.want = tr.observeSource()
	until := time.Now().Truncate(time.Second).Add(time.Second)
	testkit.AdvanceClock(tr.t, 2*time.Second)

	observedSeconds := tr.source.seconds
	tr.source.continueWork()
	tr.source.seconds = observedSeconds
	tr.laterPartitions = tr.observeSource().partitions
	tr.backUp(dir)
	tr.loseTopics()

	return tr.restoreCommand(backup.RestoreOptions{Dir: dir, Until: until})
}

func (tr *trial) prepareBucketRestore() func(flags) error {
	tr.source.denyLate()
	tr.source.continueWork()
	tr.source.awaitUploads()
	testkit.AdvanceClock(tr.t, bucketDelay)

	// The bucket lacks this last progress.
	tr.source.consume(firstGroup)
	tr.want = tr.observeSource()
	tr.loseTopics()

	return func(passed flags) error {
		var options backup.RemoteOptions
		options.RestoreOptions = tr.withFlags(backup.RestoreOptions{Dir: tr.source.bucket}, passed)
		_, err := backup.RestoreFromRemote(tr.target.ctx, tr.commandClient(), options)
		return err
	}
}

func (tr *trial) restoreCommand(options backup.RestoreOptions) func(flags) error {
	return func(passed flags) error {
		_, err := backup.Restore(tr.target.ctx, tr.commandClient(), tr.withFlags(options, passed))
		return err
	}
}

func (tr *trial) withFlags(o backup.RestoreOptions, passed flags) backup.RestoreOptions {
	o.Timeout = commandTimeout
	o.Note = func(text string) { tr.t.Log("note: ", text) }

	o.NoRecordTimes = passed[copyplan.RecordTimes]
	o.NoSettings = passed[copyplan.TopicSettings]
	o.NoSchemas = passed[copyplan.Schemas]
	o.NoProtection = passed[copyplan.Protection]
	o.NoConsumers = passed[copyplan.Consumers]
	o.NoQueues = passed[copyplan.Queues]
	o.NoDefaults = passed[copyplan.Defaults]

	if passed[copyplan.Users] {
		o.Users = backup.UsersLeft
	} else if tr.addsUsers {
		o.Users = backup.UsersAdded
	}
	return o
}

// loseTopics deletes the copied topics or ends their cluster, and sets the target.
func (tr *trial) loseTopics() {
	if tr.s.target.kind != originalCluster {
		tr.source.stop()
		tr.letRecordsExpire()
		tr.target = startTarget(tr.t, tr.s.target)
		return
	}

	tr.target = tr.source.cluster
	if tr.s.keepsOriginal {
		return
	}

	for _, topic := range tr.s.copiedTopics() {
		_, err := tr.target.DeleteTopicNow(tr.target.ctx, topic.name)
		tr.target.must(err)
	}
	if tr.s.source.hasConsumers && len(tr.s.copiedTopics()) == 1 {
		tr.source.advanceGroup(firstGroup, secondTopic)
	}
	tr.letRecordsExpire()
}

// letRecordsExpire waits until the records of the copied topics with a short retention are older than it.
func (tr *trial) letRecordsExpire() {
	for _, topic := range tr.s.copiedTopics() {
		if topic.expires {
			testkit.AdvanceClock(tr.t, shortRetention)
			return
		}
	}
}

func (tr *trial) prepareUndelete() func(flags) error {
	tr.source.denyLate()
	tr.source.continueWork()
	tr.lastBatch = tr.source.produceIdempotently()
	tr.source.awaitUploads()
	tr.want = tr.observeSource()

	tr.target = tr.source.cluster
	_, err := tr.target.DeleteTopic(tr.target.ctx, mainTopic)
	tr.target.must(err)
	tr.letRecordsExpire()

	return func(flags) error {
		undelete := client.Undelete{Name: mainTopic}
		if tr.s.renames {
			undelete.As = newName
		}
		_, err := tr.commandClient().UndeleteTopic(tr.target.ctx, undelete)
		return err
	}
}
