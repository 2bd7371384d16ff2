package load

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestStallsExcludeIdleTime(t *testing.T) {
	s := newStallTracker(2)
	at := time.Unix(100, 0)
	s.startWaitingForAck(0, 0) // waiting for the first acknowledgment is not a stall
	s.recordAck(0, 50, false)
	s.startWaitingForAck(1, 51)
	s.recordAck(1, 52, true)
	s.startWaitingForAck(0, 53) // a second client starts waiting for partition 0
	s.recordAck(0, 60, true)
	s.recordAck(0, 62, true)
	s.startWaitingForAck(0, 1000) // the idle time before this append is not a stall
	s.startWaitingForAck(1, 1001)
	s.recordAck(1, 1004, true)
	s.recordAck(0, 1021, true)

	got := s.report(at)
	if len(got.LongestByPartition) != 2 || got.LongestByPartition[0].Partition != 0 ||
		got.LongestByPartition[0].DurationMillis != 21e-6 || !got.LongestByPartition[0].StartedAt.Equal(at.Add(1000)) {
		t.Errorf(
			"report().LongestByPartition = %+v, want 2 stalls, the first of 21ns on partition 0 starting at 1000ns",
			got.LongestByPartition)
	}

	if got.LongestOverall.DurationMillis != 17e-6 || !got.LongestOverall.StartedAt.Equal(at.Add(1004)) {
		t.Errorf("report().LongestOverall = %+v, want a stall of 17ns starting at 1004ns", got.LongestOverall)
	}
}

func TestStallReportSortedByStartTime(t *testing.T) {
	s := newStallTracker(2)
	at := time.Unix(100, 0)
	const ms = time.Millisecond
	for p := range 2 {
		s.startWaitingForAck(p, 0)
		s.recordAck(p, 0, false)
	}

	s.recordAck(0, 19*ms, false) // this 19 ms stall is too short for the report
	s.recordAck(1, 30*ms, false)
	s.recordAck(0, 60*ms, false)
	s.recordAck(1, 55*ms, false)
	var got []string
	for _, l := range s.report(at).StallsByStartTime {
		got = append(got, fmt.Sprint(l.Partition, " ", l.DurationMillis, " ", l.StartedAt.Sub(at)))
	}

	if want := []string{"1 30 0s", "0 41 19ms", "1 25 30ms"}; !slices.Equal(got, want) {
		t.Errorf("report().StallsByStartTime (partition, ms, start) = %q, want %q", got, want)
	}
}
