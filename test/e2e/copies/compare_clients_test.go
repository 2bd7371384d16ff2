package copies

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// compareConsumers assumes Kafka's default consumer, which skips to the end of a partition if its group
// has no offset there, or an offset outside the log.
func (tr *trial) compareConsumers() bool {
	isExact := tr.s.treatment(copyplan.Consumers) == copyplan.Copied

	for id, want := range tr.want.commits {
		got, ok := tr.got.commits[id]
		log := tr.got.partitions[id.partition]
		gotNext, wantNext := log.nextRecord(got.offset), log.nextRecord(want.offset)

		switch {
		case !ok:
			tr.report(copyplan.Consumers, "%s has no offset in %v, want %d", id.group, id.partition, want.offset)
		case got.offset < log.start || got.offset > log.end:
			tr.report(copyplan.Consumers, "the offset of %s in %v = %d, which is outside the log from %d to %d",
				id.group, id.partition, got.offset, log.start, log.end)
		case gotNext > wantNext || isExact && (gotNext != wantNext || got.metadata != want.metadata):
			tr.report(copyplan.Consumers, "the commit of %s in %v = %v, want %v", id.group, id.partition, got, want)
		}
	}
	return len(tr.want.commits) > 0
}

func (tr *trial) compareQueues() bool {
	if tr.s.keepsOriginal {
		// The queue still has the jobs in the original topic, and must not run them twice.
		if len(tr.got.jobs) > 0 {
			tr.report(copyplan.Queues, "the queue delivers %d jobs from both topics", len(tr.got.jobs))
		}
		return false
	}

	isExact := tr.s.treatment(copyplan.Queues) == copyplan.Copied
	for id, want := range tr.want.jobs {
		got := tr.got.jobs[id]
		if !isExact {
			// A rewound queue promises only the jobs that workers would still get, with any attempt number.
			got.attempt = want.attempt
			if want.state == dead {
				continue
			}
		}

		if got != want {
			tr.report(copyplan.Queues, "job %d of %v = %+v, want %+v", id.offset, id.partition, got, want)
		}
	}

	for id, got := range tr.got.jobs {
		if _, ok := tr.want.jobs[id]; !ok && isExact {
			tr.report(copyplan.Queues, "job %d of %v = %+v, want it finished", id.offset, id.partition, got)
		}
	}

	tr.reportAll(copyplan.Queues, missing(tr.want.queue, tr.got.queue))
	return len(tr.want.jobs) > 0
}

// mustFail reports whether the source rejects a read that no ACL of the target may allow. The target's own
// ACLs can allow other reads.
func (tr *trial) mustFail(attempt readAttempt) bool {
	want := tr.want.access[attempt]
	return !want.succeeds && (want.isDenied || attempt.user == anonymous)
}

func (tr *trial) compareProtection() bool {
	for attempt, want := range tr.want.access {
		isGained := tr.got.access[attempt].succeeds && !want.succeeds
		if isGained && (tr.mustFail(attempt) || !tr.accessBefore[attempt].succeeds) {
			tr.report(copyplan.Protection, "%v succeeds only in the copy", attempt)
		}
	}

	for _, topic := range tr.s.copiedTopics() {
		if tr.mustFail(readAttempt{anonymous, topic.name}) {
			err := tr.target.tryRead("", "", tr.s.nameInTarget(topic.name))
			if !errors.Is(err, client.NotAllowed) && !errors.Is(err, client.LoginFailed) {
				tr.report(copyplan.Protection, "an anonymous read of %s = %v, want a denial", topic.name, err)
			}
		}
	}
	return tr.s.source.enforcesACLs
}

// commandClient returns the command's client for the target. Before each change of users or ACLs, it checks
// that no record has arrived without its protection.
func (tr *trial) commandClient() *client.Client {
	check := func(
		ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		options ...grpc.CallOption,
	) error {
		isChange := strings.Contains(method, "AccessService/") && !strings.Contains(method, "/List")
		if isChange && tr.expects(copyplan.Protection) {
			if err := tr.checkRecordsAreProtected(); err != nil {
				return err
			}
		}
		return invoke(ctx, method, req, resp, conn, options...)
	}

	cfg := tr.target.clientConfig()
	cfg.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(check)}
	return tr.target.nodes.Client(cfg)
}

func (tr *trial) checkRecordsAreProtected() error {
	for _, topic := range tr.s.copiedTopics() {
		name := tr.s.nameInTarget(topic.name)
		desc, err := tr.target.Describe(tr.target.ctx, name, true)
		if errors.Is(err, client.UnknownTopic) || err == nil && !hasRecords(desc) {
			continue
		}
		if err != nil {
			return err
		}

		for _, user := range readers {
			if user == lateDenied && tr.s.route == copyplan.Mirror {
				continue // the source denies this user only after the first records have been copied
			}

			p, err := tr.target.explainRead(user, name)
			if err != nil {
				return err
			}
			if attempt := (readAttempt{user, topic.name}); p.succeeds && tr.mustFail(attempt) {
				tr.report(copyplan.Protection, "%v succeeds while the command runs", attempt)
			}
		}
	}
	return nil
}

func hasRecords(topic *multiraftv1.DescribeResponse) bool {
	for _, p := range topic.GetPartitions() {
		if p.GetHighWatermark() > p.GetLogStart() {
			return true
		}
	}
	return false
}
