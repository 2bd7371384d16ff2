package uptime

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/churn"
)

// scratchTopic is the topic that the throwaway applications use.
const scratchTopic = "scratch"

// throwaway is a kind of application that runs once under a new name. If it has to remove something
// itself, a later step does that.
type throwaway struct {
	kind      string
	perSecond int
	steps     []func(ctx context.Context, cl churn.Client, name string) error

	count int // finished runs
}

func (c *cluster) newThrowaways() []*throwaway {
	type step = func(ctx context.Context, cl churn.Client, name string) error
	onScratch := func(f func(context.Context, churn.Client, string, churn.Topic) error) step {
		return func(ctx context.Context, cl churn.Client, name string) error {
			t, err := cl.DescribeTopic(ctx, scratchTopic)
			if err != nil {
				return err
			}
			return f(ctx, cl, name, t)
		}
	}
	deleteSubject := func(query string) step {
		return func(ctx context.Context, _ churn.Client, name string) error {
			return c.callRegistry(ctx, http.MethodDelete, "/subjects/"+name+query, "")
		}
	}

	return []*throwaway{
		{kind: "groups", perSecond: 20, steps: []step{onScratch(
			func(ctx context.Context, cl churn.Client, name string, t churn.Topic) error {
				return cl.Commit(ctx, name, t, "")
			})}},
		{kind: "console-consumers", perSecond: 2, steps: []step{visitGroup}},
		{kind: "producers", perSecond: 20, steps: []step{onScratch(
			func(ctx context.Context, cl churn.Client, _ string, t churn.Topic) error {
				return cl.ProduceOnce(ctx, t)
			})}},
		{kind: "transactional-ids", perSecond: 20, steps: []step{
			func(ctx context.Context, cl churn.Client, name string) error {
				_, err := cl.InitProducer(ctx, &name)
				return err
			}}},
		{kind: "transactions", perSecond: 1, steps: []step{c.commitOneTransaction}},
		{kind: "topics-and-share-groups", perSecond: 2, steps: []step{
			func(ctx context.Context, cl churn.Client, name string) error { return cl.CreateTopic(ctx, name, 4) },
			func(ctx context.Context, cl churn.Client, name string) error {
				return cl.VisitShareGroup(ctx, name, name)
			},
			func(ctx context.Context, cl churn.Client, name string) error { return cl.DeleteTopic(ctx, name) }}},
		{kind: "users-and-acls", perSecond: 2, steps: []step{
			func(ctx context.Context, cl churn.Client, name string) error { return cl.CreateUsers(ctx, name) },
			func(ctx context.Context, cl churn.Client, name string) error { return cl.CreateACLs(ctx, name) },
			func(ctx context.Context, cl churn.Client, name string) error { return cl.DeleteUser(ctx, name) }}},
		{kind: "schemas", perSecond: 1, steps: []step{
			func(ctx context.Context, _ churn.Client, name string) error { return c.registerSchema(ctx, name, 2000) },
			deleteSubject(""), deleteSubject("?permanent=true")}},
	}
}

// visitGroup joins again if the coordinator has moved during the join, as the protocol requires.
func visitGroup(ctx context.Context, cl churn.Client, name string) error {
	err := cl.Visit(ctx, name)
	if errors.Is(err, kerr.UnknownMemberID) {
		return cl.Visit(ctx, name)
	}
	return err
}

func (c *cluster) commitOneTransaction(ctx context.Context, _ churn.Client, name string) error {
	cl, err := c.connect(kgo.TransactionalID(name), kgo.DefaultProduceTopic(scratchTopic), kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer cl.Close()
	return send(ctx, cl.Client, []*kgo.Record{kgo.StringRecord(name)}, true)
}

// run starts one application after another until ctx ends. Restarts of nodes can make a step fail, and the
// step is then repeated, because these applications have no retries of their own.
func (t *throwaway) run(ctx context.Context, c *cluster) error {
	cl, err := c.connect()
	if err != nil {
		return err
	}
	defer cl.Close()

	ticker := time.NewTicker(time.Second / time.Duration(t.perSecond))
	defer ticker.Stop()

	for ; ; t.count++ {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}

		name := churn.Name(t.kind, t.count)
		for i, step := range t.steps {
			isRepeated := false
			err := harness.Retry(ctx, func() error {
				err := step(ctx, cl, name)
				if isRepeated && isAlreadyDone(err) {
					return nil
				}
				isRepeated = true
				return err
			})
			if err != nil && ctx.Err() == nil {
				return fmt.Errorf("step %d of %s: %w", i+1, name, err)
			}
		}
	}
}

// isAlreadyDone reports whether err can mean that an earlier attempt has succeeded.
func isAlreadyDone(err error) bool {
	return errors.Is(err, kerr.TopicAlreadyExists) || errors.Is(err, kerr.UnknownTopicOrPartition) ||
		errors.Is(err, kerr.ResourceNotFound) || errors.Is(err, errSubjectNotFound)
}
