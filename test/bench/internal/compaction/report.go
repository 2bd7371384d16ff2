package compaction

import (
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const mib = 1 << 20

// These are multiraftd's performance goals. The report shows whether each is met.
const (
	// Disk use should be at most spaceAmplificationMax times the live data (the latest record of
	// each key), plus diskSlackBytes.
	spaceAmplificationMax = 3
	diskSlackBytes        = 128 * mib
	// The highest acceptable ratio of multiraftd's compaction CPU time to Kafka's.
	cpuRatioToKafkaMax = 0.5
	p99LatencyRatioMax = 1.2
	throughputRatioMin = 0.98
)

// report holds the results of a benchmark run. Measurements that did not finish have zero values.
type report struct {
	multiraftd, kafka systemResults
	lowMemoryResults  *loadResults
}

type systemResults struct {
	load             *loadResults
	baselineCPUPerGB float64
	rounds           roundResults
}

// loadReportRows lists the report's rows for one load on a compacted topic. A row's value function
// returns NaN if the value was not measured.
var loadReportRows = []struct {
	name  string
	value func(*loadResults) float64
}{
	{"Load, 1,000 records/s", func(l *loadResults) float64 { return l.recordsPerSecond() / 1000 }},
	{"Live data, MiB", func(l *loadResults) float64 { return l.liveBytes / mib }},
	{"Disk per replica, peak, MiB", func(l *loadResults) float64 { return l.peakDiskBytes / mib }},
	{"Disk per replica, median during the load, MiB", func(l *loadResults) float64 { return l.medianDiskBytes / mib }},
	{"Disk per replica, settled, MiB", func(l *loadResults) float64 { return l.settledDiskBytes / mib }},
	{"Peak disk / live data", func(l *loadResults) float64 { return l.peakDiskBytes / l.liveBytes }},
	{"Median disk / live data", func(l *loadResults) float64 { return l.medianDiskBytes / l.liveBytes }},
	{"Settled disk / live data", func(l *loadResults) float64 { return l.settledDiskBytes / l.liveBytes }},
	{"Time from the end of the load until clean, s", func(l *loadResults) float64 {
		return l.timeUntilCompacted.Seconds()
	}},
	{"Readable records per key at the end", func(l *loadResults) float64 {
		return float64(l.readableRecords) * recordBytes / l.liveBytes
	}},
	{"Peak resident memory per server, MiB", func(l *loadResults) float64 { return l.peakResidentBytes / mib }},
	{"Compaction passes", func(l *loadResults) float64 { return l.compactionCounter("passes") }},
	{"Bytes read by the cleaner per byte produced", func(l *loadResults) float64 {
		return l.compactionCounter("read_bytes") / 1e9 / l.gigabytes()
	}},
	{"Bytes written by the cleaner per byte produced", func(l *loadResults) float64 {
		return l.compactionCounter("written_bytes") / 1e9 / l.gigabytes()
	}},
	{"Records removed, millions", func(l *loadResults) float64 { return l.compactionCounter("removed_records") / 1e6 }},
	{"CPU with compaction, s per GB", func(l *loadResults) float64 { return l.cpuSecondsPerGB }},
	{"CPU of the cleaner threads, s per GB", func(l *loadResults) float64 { return l.cleanerCPUSecondsPerGB }},
}

// compactionCounter returns the value of the metric multiraft_compaction_NAME_total, or NaN if the
// servers do not export it.
func (l *loadResults) compactionCounter(name string) float64 {
	if v, ok := l.metrics["multiraft_compaction_"+name+"_total"]; ok {
		return v
	}
	return math.NaN()
}

// valueOrNaN returns value(l). It returns NaN if l is nil, which means that the load did not
// finish.
func valueOrNaN(l *loadResults, value func(*loadResults) float64) float64 {
	if l == nil {
		return math.NaN()
	}
	return value(l)
}

// cpuPerGB returns the CPU seconds per GB produced without compaction, and the additional CPU
// seconds per GB that compaction costs.
func (r *systemResults) cpuPerGB() (baseline, cleaning float64) {
	if r.load == nil || r.baselineCPUPerGB == 0 {
		return math.NaN(), math.NaN()
	}
	return r.baselineCPUPerGB, r.load.cpuSecondsPerGB - r.baselineCPUPerGB
}

// formatRatio formats the ratio of two measurements: during compaction, divided by without
// compaction. It includes the confidence interval if there is one.
func (s samplesByCondition) formatRatio() string {
	return harness.FormatRatio(s[duringCompaction], s[withoutCompaction])
}

func (r *report) markdown(o *options) string {
	var comparison, memory harness.Table
	addComparison := func(name string, ours, kafka float64) {
		comparison.Add(name, harness.FormatNumber(ours), harness.FormatNumber(kafka),
			harness.FormatNumber(ours/kafka))
	}
	for _, row := range loadReportRows {
		addComparison(row.name, valueOrNaN(r.multiraftd.load, row.value), valueOrNaN(r.kafka.load, row.value))
		memory.Add(row.name, harness.FormatNumber(valueOrNaN(r.lowMemoryResults, row.value)))
	}

	ourBaseline, ourCleaning := r.multiraftd.cpuPerGB()
	kafkaBaseline, kafkaCleaning := r.kafka.cpuPerGB()
	addComparison("CPU without compaction, s per GB", ourBaseline, kafkaBaseline)
	addComparison("CPU for cleaning (the difference), s per GB", ourCleaning, kafkaCleaning)

	addArms := func(name, unit string, ours, kafka samplesByCondition) {
		addComparison(name+" without cleaning, "+unit, harness.Median(ours[withoutCompaction]),
			harness.Median(kafka[withoutCompaction]))
		addComparison(name+" while cleaning, "+unit, harness.Median(ours[duringCompaction]),
			harness.Median(kafka[duringCompaction]))
		comparison.Add(name+", while cleaning / without", ours.formatRatio(), kafka.formatRatio(), "")
	}

	ours := r.multiraftd.rounds
	kafka := r.kafka.rounds
	addArms("Produce p99", "ms", ours.p99Millis, kafka.p99Millis)
	addArms("CPU at the fixed rate", "cores", ours.cpuCores, kafka.cpuCores)
	addArms("Other topic", "records/s", ours.throughputTopicRecordsPerSecond, kafka.throughputTopicRecordsPerSecond)

	const loadFormat = "Keys: %d. Records per key: %d. Partitions: %d."
	goals := r.goalsTable(o)
	return comparison.Markdown(fmt.Sprintf(loadFormat, o.keyCount, o.updatesPerKey, o.partitions), "Measurement",
		"multiraftd", "Kafka", "multiraftd / Kafka") +
		memory.Markdown(fmt.Sprintf(loadFormat+" `--memory %dMiB`.", o.memoryTestKeyCount, o.memoryTestUpdatesPerKey,
			o.partitions, o.nodeMemoryMiB), "Measurement", "multiraftd") +
		goals.Markdown("Goals for multiraftd:", "Goal", "Limit", "Measured", "Met")
}

// goalsTable returns a row for each goal that was measured.
func (r *report) goalsTable(o *options) (t harness.Table) {
	if l := r.multiraftd.load; l != nil {
		limit := (spaceAmplificationMax*l.liveBytes + diskSlackBytes) / mib
		t.AddUpperLimitGoal("Disk per replica, peak, MiB", limit, l.peakDiskBytes/mib)
		t.AddUpperLimitGoal("Disk per replica, median during the load, MiB", limit, l.medianDiskBytes/mib)
		t.AddUpperLimitGoal("Disk per replica, settled, MiB", limit, l.settledDiskBytes/mib)
	}

	if l := r.kafka.load; l != nil {
		_, cleaning := r.multiraftd.cpuPerGB()
		t.AddUpperLimitGoal("CPU for cleaning / CPU of Kafka's cleaner threads",
			cpuRatioToKafkaMax, cleaning/l.cleanerCPUSecondsPerGB)
	}

	p99 := r.multiraftd.rounds.p99Millis
	other := r.multiraftd.rounds.throughputTopicRecordsPerSecond
	t.AddRatioGoal("Produce p99, while cleaning / without",
		fmt.Sprint("at most ", p99LatencyRatioMax), p99[duringCompaction], p99[withoutCompaction],
		func(ratio float64) bool { return ratio <= p99LatencyRatioMax })
	t.AddRatioGoal("Other topic, while cleaning / without",
		fmt.Sprint("at least ", throughputRatioMin), other[duringCompaction], other[withoutCompaction],
		func(ratio float64) bool { return ratio >= throughputRatioMin })
	if r.lowMemoryResults != nil {
		t.AddUpperLimitGoal("Peak resident memory with a memory limit, MiB",
			float64(o.nodeMemoryMiB), r.lowMemoryResults.peakResidentBytes/mib)
	}
	return t
}
