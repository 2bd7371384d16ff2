package transaction

import (
	"fmt"
	"testing"
	"time"
)

func TestFullCoordinatorExpiresIDsEarly(t *testing.T) {
	f := newFixture(t, Limits{})
	f.coordinator.SetMemory(100 * idMemoryBytes("id-000"))
	f.wantReplyError(f.initTransactionalID("cron-a", NoProducer), nil)
	f.nowMillis++
	for i := 1; i < 100; i++ {
		f.wantReplyError(f.initTransactionalID(fmt.Sprintf("id-%03d", i), NoProducer), nil)
	}
	f.wantReplyError(f.initTransactionalID("id-new", NoProducer), ErrTooManyIDs)
	f.wantReplyError(f.initTransactionalID("id-099", NoProducer), nil)

	for _, step := range []struct {
		elapsed, setting time.Duration
		want             int64
	}{
		{6 * time.Hour, 0, 100}, {2 * time.Hour, 24 * time.Hour, 100}, {0, 0, 90}, {15 * time.Hour, 0, 90},
		{2 * time.Hour, 0, 50}, {10 * 24 * time.Hour, 20 * 24 * time.Hour, 50}, {0, time.Minute, 0},
	} {
		f.nowMillis += step.elapsed.Milliseconds()
		f.coordinator.SetIDIdleMillis(step.setting.Milliseconds())
		f.coordinator.ExpireIDs(f.nowMillis)
		f.runPendingEvents()
		if u := f.coordinator.Usage(); u.Used != step.want {
			t.Fatalf("after another %v, %d IDs remain, want %d", step.elapsed, u.Used, step.want)
		}
		if step.want > 0 && f.coordinator.state.byID["cron-a"] == nil {
			t.Fatalf("after another %v, the ID of another application has expired early", step.elapsed)
		}
	}

	if bytes := f.coordinator.state.memoryBytes; bytes != 0 {
		t.Errorf("the expired IDs take %d bytes, want 0", bytes)
	}
	f.wantReplyError(f.initTransactionalID("id-new", NoProducer), nil)
}

func TestLooksGenerated(t *testing.T) {
	for id, want := range map[string]bool{
		"s3-export": false, "k8s-billing": false, "s3-sink-0-17": true, "3f2b8c1e-5d4a-4b7e-9c0f-1a2b3c4d5e6f": true,
	} {
		if got := looksGenerated(id); got != want {
			t.Errorf("looksGenerated(%q) = %v, want %v", id, got, want)
		}
	}
}
