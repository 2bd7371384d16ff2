package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRestoreRejectsTimeBeforeOldestRecord(t *testing.T) {
	from := newFixture(t)
	points := newInMemoryBackupLocation()
	plain := newInMemoryBackupLocation()
	for _, name := range []string{"old", "young", "empty", "filled"} {
		from.cluster.CreateTopic(name, 2)
	}

	appendAt := func(minute float64, topic string, partition int) {
		from.setLeaderClock(minute)
		from.appendBatches(topic, partition, 2)
	}
	appendAt(5, "old", 1)
	from.cluster.DeleteRecords("old", 1, 2) // delete the records from minute 5 before any backup
	appendAt(10, "old", 1)
	appendAt(15, "old", 0)
	appendAt(20, "young", 0)
	from.backupWithRestorePoints(points, 10)

	_, err := Backup(from.ctx(), from.client, Options{Place: plain})
	from.must(err)
	from.cluster.CreateTopic("late", 1)
	appendAt(50, "late", 0)
	appendAt(55, "filled", 0)
	from.backupWithRestorePoints(points, 10)
	setRestorePointTimes(t, points, 30, 60)

	for _, tt := range []struct {
		place                          Place
		until, topics                  string
		earliest, wantRecords, warning string
	}{
		{place: plain, until: "-9000h", earliest: "time is 2024-12-24T09:10:01Z"},
		{place: points, until: "7m", earliest: "time is 2024-12-24T09:10:01Z"},
		{place: points, until: "10m", earliest: "time is 2024-12-24T09:10:01Z"},
		{place: plain, until: "10m1s", wantRecords: "map[empty:0 filled:0 old:2 young:0]", warning: "time: young"},
		{place: plain, until: "16m", topics: "young empty", earliest: "for young, empty is 2024-12-24T09:20:01Z"},
		{place: plain, until: "20m1s", topics: "young", wantRecords: "map[young:2]"},
		{place: plain, until: "-9000h", topics: "empty", wantRecords: "map[empty:0]"},
		{place: points, until: "40m", topics: "late", earliest: "for late is 2024-12-24T09:50:01Z"},
		{place: points, until: "50m1s", topics: "late", wantRecords: "map[late:2]"},
		// The topic "filled" has no records yet at minute 40. The restore succeeds anyway, because
		// the first restore point lists the topic as empty.
		{place: points, until: "40m", topics: "filled", wantRecords: "map[filled:0]"},
	} {
		t.Run(tt.until+" "+tt.topics, func(t *testing.T) {
			to := newFixture(t)
			elapsed, err := time.ParseDuration(tt.until)
			to.must(err)
			notes := ""
			restored, err := Restore(to.ctx(), to.client, RestoreOptions{
				Place:  tt.place,
				Until:  baseTime.Add(elapsed),
				Topics: strings.Fields(tt.topics),
				Note:   func(n string) { notes += n },
			})

			if tt.earliest != "" {
				wantError(t, err, ErrTooEarly, tt.earliest)
				if created := to.cluster.Topics(); len(created) > 0 {
					t.Errorf("rejected restore created topics %v, want none", created)
				}
				return
			}

			to.must(err)
			records := map[string]int64{}
			for _, r := range restored {
				records[r.As] = r.Records
			}

			if fmt.Sprint(records) != tt.wantRecords || !strings.HasSuffix(notes, tt.warning) ||
				(notes == "") != (tt.warning == "") {
				t.Errorf("Restore() = record counts %v, notes %q, want %s and notes ending in %q (none if empty)",
					records, notes, tt.wantRecords, tt.warning)
			}
		})
	}
}
