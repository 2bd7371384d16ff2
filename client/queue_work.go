package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Defaults and limits of [WorkConfig].
const (
	DefaultJobTimeout      = 30 * time.Minute
	DefaultShutdownTimeout = 20 * time.Second
	DefaultFailurePauseMax = 5 * time.Second
	ParallelJobsMax        = 1000
)

// Time limits of a worker. With DefaultShutdownTimeout, a shutdown fits into the 30 seconds that
// Kubernetes allows.
const (
	// receiveWait is short because a stopping worker awaits its last Receive call. Canceling the
	// call could leave records locked, and the expiry of a lock costs an attempt.
	receiveWait = time.Second
	// peekWait is the wait of an idle worker's call that locks nothing, and can be canceled.
	peekWait = time.Minute
	// handlerExitTimeout limits the wait for a handler whose context has ended.
	handlerExitTimeout = 5 * time.Second
	// lastCallTimeout limits the last calls of a stopping worker.
	lastCallTimeout = 3 * time.Second
)

// Job is one delivery of a queue's record.
type Job struct {
	Topic     string
	Partition uint32
	Record
	// Attempt starts at 1. A number can repeat after a failover or a worker's shutdown.
	Attempt int
}

// String returns the location of the record, such as "emails/0 at offset 7".
func (j Job) String() string {
	return fmt.Sprintf("%s/%d at offset %d", j.Topic, j.Partition, j.Offset)
}

// JobHandler processes a job, and should return promptly when ctx ends. A nil result accepts the
// record. An error or a panic counts as a failed attempt, except for [ErrRejectJob] and
// [ErrStopWork].
type JobHandler func(ctx context.Context, job Job) error

// WorkConfig configures [Client.WorkWith]. The zero value selects the defaults.
type WorkConfig struct {
	// Parallel is the number of concurrent jobs, at most [ParallelJobsMax]. The default is 1.
	Parallel int
	// JobTimeout ends the context of a handler that has run this long. If the handler does not
	// return within 5 more seconds, the attempt fails and the handler no longer counts toward
	// Parallel. The default is 30 minutes, and a negative value disables the limit.
	JobTimeout time.Duration
	// ShutdownTimeout is how long running jobs may continue when the worker stops. The default is
	// 20 seconds, and a negative value ends their contexts immediately.
	ShutdownTimeout time.Duration
	// FailurePauseMax limits the pause between receives, which starts after five consecutive failed
	// jobs and doubles until a job succeeds. The default is 5 seconds, and a negative value disables
	// the pause.
	FailurePauseMax time.Duration
}

// Work calls handler for the records of an existing queue, one at a time, and renews each record's
// lock while the handler runs. Delivery is at least once: after a failover, another worker can
// receive a record whose handler is still running. Failed attempts are logged to Config.Logger.
//
// When ctx ends, Work lets the running jobs finish, and returns nil. A job that fails or runs out
// of time during this shutdown goes back to the queue without losing an attempt.
//
// Work shuts down in the same way after a permanent error, such as [UnknownQueue], and returns that
// error. Once it has reached the cluster, it waits out any outage despite
// Config.UnreachableTimeout.
func (c *Client) Work(ctx context.Context, queue string, handler JobHandler) error {
	return c.WorkWith(ctx, queue, WorkConfig{}, handler)
}

// WorkWith is like [Client.Work], but can run jobs concurrently and with other time limits.
func (c *Client) WorkWith(ctx context.Context, queue string, cfg WorkConfig, handler JobHandler) error {
	setDefault(&cfg.Parallel, 1)
	setDefault(&cfg.JobTimeout, DefaultJobTimeout)
	setDefault(&cfg.ShutdownTimeout, DefaultShutdownTimeout)
	setDefault(&cfg.FailurePauseMax, DefaultFailurePauseMax)
	if cfg.Parallel < 0 || cfg.Parallel > ParallelJobsMax {
		return fmt.Errorf("client: WorkConfig.Parallel is %d, but must be between 0 and %d",
			cfg.Parallel, ParallelJobsMax)
	}
	if handler == nil {
		return errors.New("client: the job handler is nil")
	}

	err := c.discoverNodes(ctx, queue)
	if err != nil && ctx.Err() == nil {
		return err
	}

	w := &worker{
		queues:    Queues{rpc: &c.rpcClient, waitsForCluster: true},
		peekTurns: &c.peekTurns,
		queue:     queue,
		cfg:       cfg,
		handler:   handler,
		logger:    c.cfg.Logger,
		slots:     make(chan struct{}, cfg.Parallel),
		running:   map[jobKey]*delivery{},
	}
	w.acknowledger = &acknowledger{queues: w.queues, queue: queue, waiting: map[jobPartition][]*pendingAck{}}
	return w.run(ctx)
}

// discoverNodes learns the addresses of all nodes, so that a worker survives the loss of those in
// Config.Addrs. It describes a topic of the queue, because a worker may not describe the cluster.
func (c *Client) discoverNodes(ctx context.Context, queue string) error {
	queues, err := c.Queues().List(ctx)
	for _, q := range queues {
		if q.GetGroup() == queue && len(q.GetTopics()) > 0 {
			_, err = c.Describe(ctx, q.GetTopics()[0].GetName(), false, 0)
		}
	}
	return err
}

// worker is the state of one WorkWith call. It receives only as many records as it can start, so no
// record waits behind a slow job.
type worker struct {
	queues    Queues
	peekTurns *peekTurns
	queue     string
	cfg       WorkConfig
	handler   JobHandler
	logger    *slog.Logger
	slots     chan struct{} // holds one element per job that is not yet acknowledged

	// These contexts end in this order during a shutdown.
	active, handling, acknowledging context.Context
	beginShutdown                   context.CancelFunc

	acknowledger    *acknowledger
	failures        failureStreak
	recreatedTopics []string // as of the last warning

	mu       sync.Mutex
	running  map[jobKey]*delivery
	firstErr error
}

type jobKey struct {
	jobPartition
	offset int64
}

// delivery is a record whose handler is running.
type delivery struct {
	key     jobKey
	record  *multiraftv1.QueueRecord
	receipt string // the record's latest receipt; guarded by worker.mu
}

func (w *worker) run(ctx context.Context) error {
	w.active, w.beginShutdown = context.WithCancel(ctx)
	defer w.beginShutdown()

	receiving, stopReceiving := outlive(w.active, lastCallTimeout)
	defer stopReceiving()
	handling, stopHandling := outlive(w.active, w.cfg.ShutdownTimeout)
	defer stopHandling()
	acknowledging, stopAcknowledging := outlive(handling, handlerExitTimeout+lastCallTimeout)
	defer stopAcknowledging()

	w.handling = handling
	w.acknowledging = acknowledging

	var jobs sync.WaitGroup
	var isSlow, hasReceived, isIdle bool
	for w.awaitFreeSlot() {
		if isIdle {
			w.awaitRecord()
		}
		if hasReceived {
			isSlow = w.failures.wait(w.active.Done(), w.cfg.FailurePauseMax)
		}
		if w.active.Err() != nil {
			break
		}

		resp, err := w.queues.Receive(receiving, &multiraftv1.ReceiveRequest{
			Group:      w.queue,
			MaxRecords: uint32(cap(w.slots) - len(w.slots)),
			WaitMs:     uint32(receiveWait.Milliseconds()),
			PreferNew:  isSlow,
		})
		if err != nil && w.active.Err() == nil {
			w.fail(err)
		}

		hasReceived = len(resp.GetRecords()) > 0
		isIdle = err == nil && !hasReceived
		if isIdle {
			w.warnAboutRecreatedTopics(resp.GetRecreatedTopics())
		}

		for _, record := range resp.GetRecords() {
			d, isNew := w.track(record)
			if !isNew {
				continue
			}

			w.slots <- struct{}{}
			jobs.Go(func() {
				w.process(d, time.Duration(resp.GetLockMs())*time.Millisecond)
				<-w.slots
			})
		}
	}

	jobs.Wait()
	return w.firstErr
}

// awaitRecord waits for a while, unless a record is available. The next Receive reports any error.
func (w *worker) awaitRecord() {
	req := &multiraftv1.ReceiveRequest{Group: w.queue, Peek: true, WaitMs: uint32(peekWait.Milliseconds())}
	w.peekTurns.run(w.active, w.queue, func() error {
		_, err := w.queues.Receive(w.active, req)
		return err
	})
}

func (w *worker) warnAboutRecreatedTopics(topics []string) {
	for _, topic := range topics {
		if !slices.Contains(w.recreatedTopics, topic) {
			w.logger.Warn("multiraftd: the queue does not read a topic that was deleted and created again",
				"queue", w.queue, "topic", topic,
				"try", usertext.Command("mrctl queue alter %s --add-topic %s", w.queue, topic))
		}
	}
	w.recreatedTopics = topics
}

// awaitFreeSlot waits until another job can start. It returns false once the shutdown has begun.
func (w *worker) awaitFreeSlot() bool {
	select {
	case w.slots <- struct{}{}:
		<-w.slots
	case <-w.active.Done():
	}
	return w.active.Err() == nil
}

// track registers a received record. If a new leader has redelivered the record of a running job,
// that job takes over the new lock, and isNew is false.
func (w *worker) track(r *multiraftv1.QueueRecord) (d *delivery, isNew bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	key := jobKey{jobPartition{r.GetTopic(), r.GetPartition()}, r.GetOffset()}
	d = w.running[key]

	// Compare the contents too, because a disaster recovery reuses offsets.
	isNew = d == nil || !proto.Equal(d.record.GetRecord(), r.GetRecord())
	if isNew {
		d = &delivery{key: key, record: r}
		w.running[key] = d
	}

	d.receipt = r.GetReceipt()
	return d, isNew
}

func (w *worker) untrack(d *delivery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running[d.key] == d {
		delete(w.running, d.key)
	}
}

func (w *worker) latestReceipt(d *delivery) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return d.receipt
}

// fail begins the shutdown. WorkWith returns the first such error.
func (w *worker) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.firstErr == nil {
		w.firstErr = err
	}
	w.beginShutdown()
}

// outlive returns a context with the values of parent that ends the given time after parent.
func outlive(parent context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	unregister := context.AfterFunc(parent, func() {
		if async.Sleep(ctx, by) {
			cancel()
		}
	})

	return ctx, func() {
		unregister()
		cancel()
	}
}
