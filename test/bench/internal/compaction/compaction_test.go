package compaction

import (
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// In one cycle (keyCount * updatesPerKey calls), keyGenerator.next returns every key equally often.
// Two cycles return the keys in different orders.
func TestKeyGeneratorIsUniformPerCycle(t *testing.T) {
	t.Parallel()
	for _, o := range []keyGenerator{
		{keyCount: 1, updatesPerKey: 1},
		{keyCount: 256, updatesPerKey: 4},
		{keyCount: 1001, updatesPerKey: 3},
	} {
		var cycles [2][]uint64
		for i := range cycles {
			counts := make([]uint64, o.keyCount)
			for range o.keyCount * o.updatesPerKey {
				key := o.next()
				counts[key]++
				cycles[i] = append(cycles[i], key)
			}

			if slices.Min(counts) != o.updatesPerKey {
				t.Errorf("generator %+v returned a key %d times in one cycle, want %d",
					o, slices.Min(counts), o.updatesPerKey)
			}
		}

		if o.keyCount > 1 && slices.Equal(cycles[0], cycles[1]) {
			t.Errorf("generator %+v returned the same key order in two cycles, want different orders", o)
		}
	}
}

func TestBatchEncoderRoundTrip(t *testing.T) {
	t.Parallel()
	e := newBatchEncoder(200)
	for _, n := range []int{200, 1, 70} {
		for i := range n {
			e.setKeyAndVersion(i, uint64(n+i), uint64(2*n+i))
		}

		response := kmsg.FetchResponseTopicPartition{RecordBatches: e.encode(kmsg.RecordBatch{NumRecords: int32(n)})}
		p, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &response, kgo.DefaultDecompressor(), nil)
		if p.Err != nil || len(p.Records) != n {
			t.Fatalf("decoding the batch = %d records, %v, want %d", len(p.Records), p.Err, n)
		}

		for i, r := range p.Records {
			if len(r.Key)+len(r.Value) != recordBytes || binary.BigEndian.Uint64(r.Key) != uint64(n+i) ||
				binary.BigEndian.Uint64(r.Value) != uint64(2*n+i) {
				t.Fatalf("record %d of %d has key %x and value %x, want key %#x, version %#x and %d bytes in total",
					i, n, r.Key, r.Value, n+i, 2*n+i, recordBytes)
			}
		}
	}
}

func TestCheckVersionsDetectsLostWrite(t *testing.T) {
	t.Parallel()
	topic := topic{producers: []*producer{{lastVersionByKey: []uint64{5, 7}}, {lastVersionByKey: []uint64{6}}}}
	if err := topic.checkVersions([]uint64{5, 6, 7}); err != nil {
		t.Error(err)
	}

	for _, versions := range [][]uint64{{5, 0, 7}, {5, 6, 4}} {
		if topic.checkVersions(versions) == nil {
			t.Errorf("checkVersions(%v) succeeded despite a lost write, want an error", versions)
		}
	}
}

func TestDiskSamplerEnforcesSizeLimit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var d diskSampler
	for _, name := range []string{"reserve", "0.log.deleted", "0.log"} {
		if err := os.WriteFile(filepath.Join(dir, name), newBatchEncoder(2000).buf, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := d.sample([]string{dir}, 100_000); (err != nil) != (name == "0.log") {
			t.Errorf("sample after writing %s = %v, want a size limit error only after 0.log", name, err)
		}
	}
}

func TestReportGoals(t *testing.T) {
	t.Parallel()
	r := report{
		multiraftd: systemResults{
			load: &loadResults{
				liveBytes:              100 * mib,
				peakDiskBytes:          429 * mib,
				settledDiskBytes:       428 * mib,
				cpuSecondsPerGB:        14,
				cleanerCPUSecondsPerGB: math.NaN(),
			},
			baselineCPUPerGB: 10,
			rounds: roundResults{
				p99Millis:                       samplesByCondition{{10, 10}, {9, 13}},
				throughputTopicRecordsPerSecond: samplesByCondition{{100, 200}, {90, 180}},
			},
		},
		kafka: systemResults{load: &loadResults{cleanerCPUSecondsPerGB: 10}},
	}

	got := r.markdown(&options{})
	for _, want := range []string{
		"| Disk per replica, peak, MiB | at most 428 | 429 | no |",
		"| Disk per replica, settled, MiB | at most 428 | 428 | yes |",
		"cleaner threads | at most 0.50 | 0.40 | yes |",
		"| yes, but the confidence interval includes the limit |",
		"| at least 0.98 | 0.900 (0.900 to 0.900) | no |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the report lacks %q:\n%s", want, got)
		}
	}

	if got := new(report).markdown(&options{}); got != "" {
		t.Errorf("a report without results is not empty:\n%s", got)
	}
}

func TestParseFlagsRejectsInvalidValues(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"-parts disk", "-systems other", "-keys 3", "-partitions 0", "-rate -1", "load"} {
		if _, err := parseFlags(strings.Fields(args)); err == nil {
			t.Errorf("parseFlags(%q) succeeded, want an error", args)
		}
	}
}
