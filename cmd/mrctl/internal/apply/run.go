package apply

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
)

const (
	defaultTimeout = 30 * time.Second
	// concurrentTopicsMax lets the leader elections of new topics overlap.
	concurrentTopicsMax = 8
)

// Options configures a run.
type Options struct {
	// Name selects the record. The default is DefaultName.
	Name string
	// Adopt makes a first run leave the existing topics and users unchanged.
	Adopt bool
	// Enforce makes the file's values replace changes that were made by hand.
	Enforce bool
	// Prune allows a file that has nothing in common with the recorded one.
	Prune bool
	// Registry is the client of the schema registry. A file with schemas requires it.
	Registry *registryclient.Client
	// LoginUser is the user that the client logs in as, or empty.
	LoginUser string
	// NodeCount is the number of nodes that the cluster is about to have. A dry run refuses a
	// replication factor above both this number and the current number of nodes.
	NodeCount uint32
	// Timeout limits each request. The default is 30 seconds.
	Timeout time.Duration
}

// DryRun returns the plan for a file, and changes nothing. It reads no password files.
//
// The error matches ErrRefused if the file is invalid or an item would be refused, and then names
// every such item. Any other error means that the cluster could not be read, for example because it
// is unavailable or the login failed. The report is never nil.
func DryRun(ctx context.Context, c *client.Client, file *File, options Options) (*Report, error) {
	report, err := newRunner(c, file, options).dryRun(ctx)
	return report, cmp.Or(err, report.Err())
}

// runner makes one attempt to apply a file.
type runner struct {
	Options
	client *client.Client
	file   *File
	log    *recordLog
	lease  *lease

	leaseWaitMax time.Duration
	stderr       io.Writer

	// hasRequestInDoubt is true if a change to a user or group may still take effect.
	hasRequestInDoubt bool
}

func newRunner(c *client.Client, file *File, options Options) *runner {
	options.Name = cmp.Or(options.Name, DefaultName)
	options.Timeout = cmp.Or(options.Timeout, defaultTimeout)
	log := &recordLog{client: c, timeout: options.Timeout, values: map[string]logValue{}}
	return &runner{Options: options, client: c, file: file, log: log, lease: newLease(log), stderr: io.Discard}
}

// newPlanner reads the record and the state of the cluster.
func (r *runner) newPlanner(ctx context.Context) (*planner, error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()

	cluster, err := readTopics(ctx, r.client)
	if err != nil {
		return nil, err
	}

	// The list omits a topic that the caller may not describe. Reading it then reports the denial.
	err = r.log.refresh(ctx)
	if err != nil && (cluster.topics[RecordTopic] != nil || !errors.Is(err, client.UnknownTopic)) {
		return nil, err
	}

	record, err := decodeRecord(r.Name, r.log.values)
	if err != nil {
		return nil, err
	}

	if err := r.readOtherKinds(ctx, cluster, record); err != nil {
		return nil, err
	}

	return &planner{
		file:      r.file,
		record:    record,
		cluster:   cluster,
		loginUser: r.LoginUser,
		adopts:    r.Adopt,
		enforces:  r.Enforce,
		prunes:    r.Prune,
		registry:  r.Registry,
		stderr:    r.stderr,
	}, nil
}

// readOtherKinds reads only what the plan needs, because each kind requires more of the cluster: a
// permission or a port.
func (r *runner) readOtherKinds(ctx context.Context, cluster *clusterState, record *record) error {
	if len(r.file.users)+len(record.users)+len(r.file.userGroups)+len(record.userGroups)+
		len(r.file.quotas)+len(record.quotas) > 0 {
		if err := cluster.readUsers(ctx, r.client); err != nil {
			return err
		}
	}
	if len(r.file.queues) > 0 {
		if err := cluster.readQueues(ctx, r.client); err != nil {
			return err
		}
	}

	if len(r.file.schemas) > 0 && r.Registry == nil {
		return errors.New("the file has schemas, which only mrctl apply can compare with the registry")
	}
	return cluster.readSubjects(ctx, r.Registry, r.file.schemas)
}

func (r *runner) dryRun(ctx context.Context) (*Report, error) {
	report := &Report{DryRun: true}
	p, err := r.newPlanner(ctx)
	if err != nil {
		return report, err
	}

	p.replicasMax = max(p.cluster.nodeCount, r.NodeCount)
	items, err := p.plan()
	for _, it := range items {
		result := Result{Kind: it.kind, Name: it.name, Notes: it.notes}
		for _, s := range it.steps {
			result.Changes = append(result.Changes, s.changes...)
		}
		report.add(result, it.err)
	}
	return report, err
}

// apply applies the file. The error reports why the run stopped early; the report has the errors
// of single items.
func (r *runner) apply(ctx context.Context) (*Report, error) {
	report := &Report{}
	p, err := r.newPlanner(ctx)
	if err != nil {
		return report, err
	}

	items, err := p.plan()
	if err != nil {
		return report, err
	}

	hasWork := slices.ContainsFunc(items, (*item).hasWork)
	if hasWork || p.record.exists {
		replicas, err := r.prepareRecordTopic(ctx, p.cluster)
		if err != nil {
			return report, err
		}
		report.add(r.growRecordTopic(ctx, p.cluster, replicas))
	}

	if hasWork {
		return report, r.applyWithLease(ctx, report)
	}

	for _, it := range items {
		report.add(Result{Kind: it.kind, Name: it.name, Notes: it.notes}, it.err)
	}
	return report, nil
}

func (r *runner) applyWithLease(ctx context.Context, report *Report) error {
	defer r.releaseLease(ctx)
	err := r.lease.acquire(ctx, r.leaseWaitMax, sync.OnceFunc(func() {
		warn(r.stderr, fmt.Sprintf("waiting for another run of mrctl apply; if it was killed, this takes %v",
			leaseTakeoverDelay))
	}))
	if err != nil {
		return err
	}

	// Plan again, because another run may have finished in the meantime.
	p, err := r.newPlanner(ctx)
	if err != nil {
		return err
	}

	items, err := p.plan()
	if err != nil {
		return err
	}

	if err := r.storeEntriesWithoutSteps(ctx, p.record, items); err != nil {
		return err
	}
	return r.executeAll(ctx, items, report)
}

func (r *runner) releaseLease(ctx context.Context) {
	if r.hasRequestInDoubt || r.lease.renewedAt.IsZero() {
		return
	}
	if err := r.lease.release(ctx); err != nil {
		warn(r.stderr, fmt.Sprintf("warning: the next run will wait for %v: %v", leaseTakeoverDelay, err))
	}
}

// storeEntriesWithoutSteps stores the entries that need no change to the cluster, and then the
// header of a new record.
func (r *runner) storeEntriesWithoutSteps(ctx context.Context, record *record, items []*item) error {
	var writes []keyValue
	for _, it := range items {
		if len(it.steps) == 0 && it.hasWork() {
			writes = append(writes, keyValue{entryKey(r.Name, it.kind, it.name), it.final})
		}
	}

	if !record.exists {
		writes = append(writes, keyValue{headerKey(r.Name), encodeEntry(&recordHeader{Format: recordFormat})})
	}
	return r.lease.put(ctx, writes...)
}

// executeAll executes the items and adds them to the report. It stops if the record cannot be
// written. Users are changed one at a time, because the cluster serializes those changes anyway.
func (r *runner) executeAll(ctx context.Context, items []*item, report *Report) error {
	results := make([]Result, len(items))
	recordErrs := make([]error, len(items))
	slots := make(chan struct{}, concurrentTopicsMax)
	var hasStopped atomic.Bool
	var topics sync.WaitGroup

	for i, it := range items {
		results[i] = Result{Kind: it.kind, Name: it.name, Notes: it.notes, err: it.err}
		execute := func() {
			if recordErrs[i] = r.execute(ctx, it, &results[i]); recordErrs[i] != nil {
				hasStopped.Store(true)
			}
		}

		switch {
		case len(it.steps) == 0 || hasStopped.Load():
		case it.kind == kindTopic:
			slots <- struct{}{}
			topics.Go(func() {
				execute()
				<-slots
			})
		case it.kind == kindQueue:
			topics.Wait() // the queue may read a new topic
			execute()
		default:
			execute()
		}
	}
	topics.Wait()

	for _, result := range results {
		report.add(result, result.err)
	}
	return cmp.Or(recordErrs...)
}

// execute runs the steps of an item, and stores their outcome in result. It returns an error only
// if the record cannot be written.
func (r *runner) execute(ctx context.Context, it *item, result *Result) error {
	stored := it.previous
	store := func(entry []byte) error {
		if bytes.Equal(entry, stored) {
			return nil
		}
		stored = entry
		return r.lease.put(ctx, keyValue{entryKey(r.Name, it.kind, it.name), entry})
	}

	if err := store(it.intent); err != nil {
		return err
	}

	for i, s := range it.steps {
		result.err = r.lease.do(ctx, func(ctx context.Context) error { return s.run(ctx, r.client) })
		switch {
		case result.err == nil:
			result.Changes = append(result.Changes, s.changes...)
			continue
		case i == 0 && hadNoEffect(result.err):
			return store(it.previous)
		case (it.kind == kindUser || it.kind == kindUserGroup) && !hadNoEffect(result.err):
			r.hasRequestInDoubt = true
		}

		_, err := r.lease.renew(ctx)
		return cmp.Or(ctx.Err(), err)
	}
	return store(it.final)
}
