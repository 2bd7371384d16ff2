package safety

import (
	"strings"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// Remedy is advice for an operator. A command in it stands in backquotes, with %s for the name of
// the topic or consumer group.
type Remedy string

// These are all remedies of the copier, the health check and a promotion.
const (
	Resync Remedy = "save the records that exist only here, and follow the source again: " +
		"`mrctl mirror resync %s --source FILE`"
	ResyncOrKeep Remedy = Resync + ". To keep the topic as it is instead, run `mrctl mirror promote %s --force`"
	// FollowAgain is for a topic that does not follow the source, but has the name of a source topic.
	FollowAgain Remedy = "if the source has the current records, run `mrctl mirror resync %s --source FILE`, " +
		"or mrctl mirror run with --existing if the source only continues this log, and the topic was not " +
		"promoted here or has gone back. Otherwise leave the topic out with --exclude-topic"
	FollowAgainOrMove Remedy = FollowAgain + ", move the remaining producers, and produce their records again here"
	CheckSource       Remedy = "check bootstrap.servers. If the source was rebuilt, " + Resync
	KeepOrDelete      Remedy = "keep the topic with `mrctl mirror promote %s --force`, or run `mrctl topic delete %s`"

	RaiseTombstoneRetention Remedy = "raise delete.retention.ms at the source, until the copier has caught up"

	StartCopier Remedy = "start the copier with mrctl mirror run. If the source is lost, make the topic writable: " +
		"`mrctl mirror promote %s --force`"
	AwaitCopier     Remedy = "keep mrctl mirror run running until mrctl mirror status shows no lag"
	AwaitComparison Remedy = "keep mrctl mirror run running, which compares the keys once it has caught up"
	CopyOrExclude   Remedy = "start mrctl mirror run for the topic, or leave it out with --exclude-topic"
	StopProducers   Remedy = "stop the topic's producers, or leave it out with --exclude-topic"
	EndTransaction  Remedy = "commit or abort the transaction at the source (see kafka-transactions.sh), " +
		"or leave the topic out with --exclude-topic"
	EndLocalTransaction Remedy = "stop the producers in this cluster, and wait until mrctl txn list is empty"
	FixCause            Remedy = "fix the cause; the copier keeps retrying"

	SkipRecords Remedy = "give up the records that cannot be copied with `mrctl mirror skip %s --source FILE`, " +
		"or leave the topic out with --exclude-topic"
	RaiseLimitOrSkip Remedy = "finalize any upgrade, and give every node 32 times the record's size as --memory; " +
		"a record can have at most 64 MiB. Otherwise " + SkipRecords
	ChangeSource     Remedy = "change the topic at the source, or leave it out with --exclude-topic"
	GrantAtSource    Remedy = "at the source, allow the copier's user to Read and DescribeConfigs on the topic"
	ShowCoordinators Remedy = "start all brokers of the source, and allow the user to Describe its topic " +
		"__consumer_offsets"
	GrantHere Remedy = "grant the permission with mrctl acl"

	ReplaceOffsets Remedy = "to use the source's offsets, stop the consumers here and promote with " +
		"`--reset-group %s`. To keep the offsets here, leave the group out with --exclude-group"
	AdvanceOrExclude Remedy = "if the group was rewound here after the promotion, leave the topic out with " +
		"--exclude-topic. If it went on at the source, stop the consumers here and promote with `--reset-group %s`"
	FixOrExcludeGroup Remedy = "fix the cause, or leave the consumer group out with --exclude-group"
	FixOrOmitQueue    Remedy = "fix the cause, leave the queue out with --exclude-group, or pass --no-queues " +
		"to give up all queues"
	CopyOrOmitQueue Remedy = "start mrctl mirror run, which replaces the queue's position, " +
		"or pass --no-queues to keep it"
	ChangeOrOmitSettings Remedy = "change the setting at the source, or pass --no-settings to give it up"
	NameGroups           Remedy = "start mrctl mirror run, or select the consumer groups with --group"
	Finalize             Remedy = "upgrade all nodes, then run mrctl cluster finalize"
)

// For returns the advice for a topic or a consumer group, with its commands quoted for a shell.
func (r Remedy) For(name string) string {
	var text strings.Builder
	for i, part := range strings.Split(string(r), "`") {
		if i%2 == 1 {
			part = usertext.Command(part, name)
		}
		text.WriteString(part)
	}
	return text.String()
}
