package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// job holds the state of one run of the append, read or mixed command.
type job struct {
	*options
	name           string
	stdin          io.Reader
	stdout, stderr io.Writer
	client         *client.Client // for admin requests and reads; producers have their own
	topic          *topicInfo
	report         report
}

// runJob prepares the topic, runs f and prints the report. If f fails, the partial results are
// still printed.
func runJob(ctx context.Context, j *job, f func(context.Context, *job) error) (err error) {
	if j.client, err = j.open(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, j.client.Close()) }()
	if err := j.withTimeout(ctx, func(ctx context.Context) (err error) {
		j.topic, err = prepareTopic(ctx, j.client, j.options, j.name != "append" || j.verify, j.stderr)
		return err
	}); err != nil {
		return err
	}
	j.report = newReport(j)
	err = f(ctx, j)
	if j.report.empty() {
		return err
	}
	return errors.Join(err, j.report.print(j.stdout, j.output))
}

// withTimeout calls f with a context that expires after --timeout.
func (j *job) withTimeout(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, j.timeout)
	defer cancel()
	return f(ctx)
}

func runAppend(ctx context.Context, j *job) error {
	p := j.payload()
	l, err := j.runLoad(ctx, p)
	if l == nil {
		return err
	}
	if !j.verify || ctx.Err() != nil {
		return err
	}
	check := newChecker(p, j.clients, j.topic.partitions)
	back := &readCounter{next: check.consume}
	begun := time.Now()
	ranges, rerr := j.appendedRanges(ctx)
	if rerr == nil {
		rerr = readRanges(ctx, j.client, j.options, ranges, back.consume)
	}
	if rerr != nil {
		return errors.Join(err, fmt.Errorf("cannot read the records back for verification: %w", rerr))
	}
	j.report.setReadStats(back, time.Since(begun))
	return errors.Join(err, j.verifyAppended(check, l.Outcomes()))
}

// runLoad runs the producers and adds their results to the report. It returns a nil load if the
// load could not be run or measured. An interrupted or partly failed load is returned along with
// its error.
func (j *job) runLoad(ctx context.Context, p *load.Payload) (*clusterLoad, error) {
	var l *clusterLoad
	if err := j.withTimeout(ctx, func(ctx context.Context) (err error) {
		l, err = newLoad(ctx, j.options, j.topic.partitions, p)
		return err
	}); err != nil {
		return nil, err
	}
	res, cpu, err := l.run(ctx, j)
	err = errors.Join(err, l.close())
	j.report.setLoadResult(j, res, cpu)
	switch {
	case res == nil || err != nil:
		return nil, err
	case ctx.Err() != nil:
		return l, errInterrupted
	// Format res.Err with %v: this is a failed load even if the cause is an unreachable cluster.
	case res.Err != nil || res.Errors > 0:
		return l, fmt.Errorf("%w: %d records not acknowledged: %v", errLoad, res.Errors, res.Err)
	}
	return l, nil
}

// input returns the reader whose EOF ends the load, or nil without --until-eof.
func (j *job) input() io.Reader {
	if j.untilEOF {
		return j.stdin
	}
	return nil
}

// appendedRanges returns, for each partition, the range of offsets appended since the job began.
func (j *job) appendedRanges(ctx context.Context) ([]offsetRange, error) {
	var now *topicInfo
	if err := j.withTimeout(ctx, func(ctx context.Context) (err error) {
		now, err = describeOffsets(ctx, j.client, j.options.topic)
		return err
	}); err != nil {
		return nil, err
	}
	if now.partitions != j.topic.partitions {
		return nil, fmt.Errorf("the topic's partition count changed from %d to %d during the benchmark, which mrbench does not support", j.topic.partitions, now.partitions)
	}
	ranges := make([]offsetRange, now.partitions)
	for p := range ranges {
		ranges[p] = offsetRange{j.topic.offsets[p].to, now.offsets[p].to}
	}
	return ranges, nil
}

func (j *job) verifyAppended(check *checker, outcomes []load.Outcome) error {
	j.report.Verify = check.finish(outcomes)
	if v := j.report.Verify; v.failed() {
		return fmt.Errorf("%w: %s", errVerify, v.Example)
	}
	return nil
}

func runMixed(ctx context.Context, j *job) error {
	p := j.payload()
	check := newChecker(p, j.clients, j.topic.partitions)
	followed := &readCounter{}
	if j.verify {
		followed.next = check.consume
	}
	begun := time.Now()
	f := startTailReaders(ctx, j.client, j.options, j.topic.offsets, followed.consume)
	l, err := j.runLoad(f.ctx, p) // a failing consumer cancels f.ctx, which ends the load
	loadEnd := time.Now()
	switch {
	case l == nil || ctx.Err() != nil:
		f.abort(errDone)
		return err
	case f.ctx.Err() != nil:
		f.abort(errDone) // the consumer's error remains the cause
		return fmt.Errorf("consuming failed while the producers were running: %w", context.Cause(f.ctx))
	}
	ranges, rerr := j.appendedRanges(ctx)
	if rerr != nil {
		f.abort(rerr)
		return errors.Join(err, rerr)
	}
	late, ferr := f.finish(ranges, loadEnd)
	if ferr != nil {
		return errors.Join(err, fmt.Errorf("consuming failed while the producers were running: %w", ferr))
	}
	j.report.setReadStats(followed, time.Since(begun))
	j.report.Read.CaughtUpMillis = millis(late)
	if !j.verify {
		return err
	}
	return errors.Join(err, j.verifyAppended(check, l.Outcomes()))
}

func runRead(ctx context.Context, j *job) error {
	t := &readCounter{limit: j.records}
	limited := ctx
	if j.duration > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeoutCause(ctx, j.duration, errDone)
		defer cancel()
	}
	before, err := cpuTime()
	if err != nil {
		return err
	}
	begun := time.Now()
	err = readRanges(limited, j.client, j.options, j.topic.offsets, t.consume)
	elapsed := time.Since(begun)
	ended := errors.Is(err, errDone)
	if ended {
		err = nil
	}
	after, cerr := cpuTime()
	j.report.setReadStats(t, elapsed)
	j.report.setCPUUsage(after-before, t.records.Load(), elapsed)
	if ctx.Err() != nil {
		err = errInterrupted
	}
	if err = errors.Join(err, cerr); err != nil || !j.verify {
		return err
	}
	return j.verifyRead(t, ended)
}

// verifyRead compares the number of records read with the offset ranges that the leaders reported,
// unless --records or --duration ended the read early. The client's reader has already checked
// offset continuity and checksums.
func (j *job) verifyRead(t *readCounter, ended bool) error {
	v, read := &verifyResult{}, t.records.Load()
	for _, b := range j.topic.offsets {
		v.Acknowledged += uint64(b.to - b.from)
	}
	if ended {
		v.Acknowledged = read
	}
	v.Missing, v.Doubled = max(v.Acknowledged, read)-read, max(v.Acknowledged, read)-v.Acknowledged
	j.report.Verify = v
	if v.failed() {
		return fmt.Errorf("%w: the topic has %d records, but mrbench read %d", errVerify, v.Acknowledged, read)
	}
	return nil
}
