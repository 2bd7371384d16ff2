package driver

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// fakeSystem is a fake System that acknowledges or rejects each record immediately.
type fakeSystem struct {
	options               Options
	appendErr             error
	appendCalls, inFlight atomic.Int64
	inFlightMax           atomic.Int64
	closed                bool
	recordsByPartition    [8]atomic.Int64
}

func (m *fakeSystem) Producer(_ context.Context, _ int, generator *load.Generator) (load.Producer, error) {
	return NewWorkerPoolProducer(m.options.InFlightPerClient(), generator, time.Minute,
		func(partition int, _ uint64, value []byte) error {
			m.inFlightMax.Store(max(m.inFlightMax.Load(), m.inFlight.Add(1)))
			defer m.inFlight.Add(-1)
			m.appendCalls.Add(1)
			m.recordsByPartition[partition].Add(1)
			if len(value) != m.options.ValueBytes {
				return errors.New("the value has another size")
			}
			return m.appendErr
		}), nil
}

func (m *fakeSystem) Close() error {
	m.closed = true
	return nil
}

func runWithFakeSystem(t *testing.T, m *fakeSystem) (map[string]load.Stats, error) {
	t.Helper()
	o := Options{
		Partitions:             4,
		Clients:                2,
		InFlightMax:            20,
		ValueBytes:             100,
		BytesPerPartitionVisit: 1,
		Duration:               50 * time.Millisecond,
		Timeout:                time.Minute,
	}

	var out strings.Builder
	err := run(t.Context(), o, func(_ context.Context, o Options) (System, error) {
		m.options = o
		return m, nil
	}, &out)
	var report map[string]load.Stats
	if err == nil {
		err = json.Unmarshal([]byte(out.String()), &report)
	}
	return report, err
}

func TestRunReportsAcknowledgedRecords(t *testing.T) {
	m := &fakeSystem{}
	report, err := runWithFakeSystem(t, m)
	f := report["append"]
	if err != nil || f.Records == 0 || f.Records != uint64(m.appendCalls.Load()) || f.FailedRecords != 0 || !m.closed {
		t.Errorf("run = %+v, %v after %d appends (system closed: %v), want one record per append, at least one, "+
			"no failures and a closed system", f, err, m.appendCalls.Load(), m.closed)
	}
	if inFlightMax := m.inFlightMax.Load(); inFlightMax > 20 {
		t.Errorf("peak records in flight = %d, want at most 20", inFlightMax)
	}

	for p := range 4 {
		if m.recordsByPartition[p].Load() == 0 {
			t.Errorf("partition %d received no records, want at least 1", p)
		}
	}
}

func TestRunFailsOnRejectedRecord(t *testing.T) {
	m := &fakeSystem{appendErr: errors.New("disk full")}
	if report, err := runWithFakeSystem(t, m); !errors.Is(err, m.appendErr) || !m.closed {
		t.Errorf("run with failing appends = %+v, %v (system closed: %v), want error %q and a closed system",
			report, err, m.closed, m.appendErr)
	}
}

func TestOptionsRejectInvalidValues(t *testing.T) {
	good := Options{Partitions: 1, Clients: 2, InFlightMax: 2, ValueBytes: 16}
	if err := good.validate(); err != nil {
		t.Error(err)
	}

	for _, invalidate := range []func(*Options){
		func(o *Options) { o.Partitions = 0 },
		func(o *Options) { o.Clients = 0 },
		func(o *Options) { o.InFlightMax = 1 },
		func(o *Options) { o.ValueBytes = 15 },
		func(o *Options) { o.Clients = load.ClientsMax + 1 },
	} {
		bad := good
		invalidate(&bad)
		if bad.validate() == nil {
			t.Errorf("validate(%+v) succeeded, want an error", bad)
		}
	}
}

func TestRetryStopsOnSuccessOrCancel(t *testing.T) {
	asked := 0
	if err := RetryUntilSuccess(t.Context(), func() error {
		asked++
		if asked < 3 {
			return errors.New("not yet")
		}
		return nil
	}); err != nil || asked != 3 {
		t.Errorf("RetryUntilSuccess = %v after %d attempts, want nil after 3", err, asked)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	never := errors.New("never")
	if err := RetryUntilSuccess(ctx, func() error { return never }); !errors.Is(err, never) {
		t.Errorf("RetryUntilSuccess(canceled context) = %v, want the last attempt's error %q", err, never)
	}
}
