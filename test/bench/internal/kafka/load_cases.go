package kafka

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	loadDuration      = 5 * time.Second
	fixedRateDuration = 4 * time.Second

	peakThroughputRounds = 3
	peakDuration         = 3 * time.Second

	// retentionDuration is long enough for both Kafka and multiraftd to check their retention
	// limits at least once.
	retentionDuration     = 10 * time.Second
	retentionPartitions   = 12
	retentionSegmentBytes = 16 << 20
	segmentBytesMin       = 1 << 20 // Kafka rejects smaller segments
	retentionPollInterval = 500 * time.Millisecond

	fewPartitionsStepName  = "50"
	manyPartitionsStepName = "5000"
	// partitionTestTopicCount is the number of topics over which the partition-count benchmark
	// spreads its 50 or 5,000 partitions. A multiraftd topic has at most 1,000 partitions.
	partitionTestTopicCount = 5
)

// percentsOfPeakThroughput lists the fixed rates at which produce latency is measured, as
// percentages of the peak throughput.
var percentsOfPeakThroughput = []int{10, 50, 80}

func prepareRandomKeys(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	t := topic{name: "keys", partitions: defaultPartitions}
	clusters, err := r.sharedClusters(ctx, t)
	l := load{topics: []topic{t}, producers: 50, recordBytes: kib, bufferedRecordsMax: 640, randomKeys: true}
	return []benchmarkStep{{clusters: clusters, measure: l.newMeasureFunc(loadDuration)}}, err
}

func fixedRateStepName(percent int) string { return fmt.Sprintf("%dpct", percent) }

func fixedRateRows() (rows []row) {
	for _, percent := range percentsOfPeakThroughput {
		label := fmt.Sprintf("Produce latency at %d%% of peak", percent)
		name := fixedRateStepName(percent)
		rows = append(rows, row{label: label + ": p50", unit: "ms", metric: metricKey(name, latencyP50)},
			row{label: label + ": p99", unit: "ms", metric: metricKey(name, latencyP99)})
	}
	return rows
}

// prepareFixedRates prepares latency measurements at fixed produce rates. All systems get the same
// rates, which are percentages of the slowest system's peak throughput, or of the -peak flag if it
// is set.
func prepareFixedRates(ctx context.Context, r *runner) (steps []benchmarkStep, err error) {
	t := topic{name: "latency", partitions: defaultPartitions}
	clusters, err := r.sharedClusters(ctx, t)
	if err != nil {
		return nil, err
	}

	l := oneKiBRecordLoad(t)
	peak := r.peakRate
	source := "set with -peak"
	if peak == 0 {
		peak, source, err = r.measureLowestPeakThroughput(ctx, clusters, l)
		if err != nil {
			return nil, err
		}
	}

	r.currentResult.Note = fmt.Sprintf(
		"All systems get the same fixed rates, which are percentages of %.0f records/s (%s).", peak, source)
	for _, percent := range percentsOfPeakThroughput {
		l.targetRecordsPerSecond = peak * float64(percent) / 100
		steps = append(steps, benchmarkStep{
			name:     fixedRateStepName(percent),
			clusters: clusters,
			measure:  l.newMeasureFunc(fixedRateDuration),
		})
	}

	return steps, nil
}

// measureLowestPeakThroughput measures each system's peak throughput as the median of several
// rounds. It returns the lowest peak, and a text for the report that lists the peaks of all
// systems.
func (r *runner) measureLowestPeakThroughput(
	ctx context.Context, clusters []*cluster, l load,
) (lowest float64, source string, err error) {
	runs := pairStepsWithClusters([]benchmarkStep{{
		name:     "peak",
		clusters: clusters,
		measure:  l.newMeasureFunc(peakDuration),
	}})

	peaks := make([][]float64, len(runs))
	err = harness.RunInRotatingOrder(peakThroughputRounds, len(runs), func(round, i int) error {
		m, err := r.measure(ctx, runs[i], fmt.Sprint("round ", round+1), r.scale)
		peaks[i] = append(peaks[i], m[recordsPerSecond])
		return err
	})

	lowest = math.Inf(1)
	source = "the lowest measured peak"
	for i, run := range runs {
		peak := harness.Median(peaks[i])
		lowest = min(lowest, peak)
		source = source + fmt.Sprintf("; %s %.0f", run.cluster.Name, peak)
	}
	return lowest, source, err
}

// prepareRetention prepares the case that measures producing while retention deletes old records.
// It fills a topic beyond its retention.bytes limit.
func prepareRetention(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	segmentBytes := max(segmentBytesMin, r.scale.count(retentionSegmentBytes))
	t := topic{name: "retention", partitions: retentionPartitions,
		settings: []string{fmt.Sprint("segment.bytes=", segmentBytes), fmt.Sprint("retention.bytes=", 2*segmentBytes)}}
	clusters, err := r.sharedClusters(ctx, t)
	if err != nil {
		return nil, err
	}

	measure := func(ctx context.Context, c *cluster, s scaleFactor) (metrics, error) {
		return measureAtRetentionLimit(ctx, c, t, s.duration(retentionDuration))
	}
	return []benchmarkStep{{clusters: clusters, measure: measure}},
		fillTopic(ctx, clusters, t, 2*segmentBytes*t.partitions/kib)
}

// measureAtRetentionLimit measures producing for at least the given duration. It continues until
// retention has deleted records from every partition.
func measureAtRetentionLimit(ctx context.Context, c *cluster, t topic, duration time.Duration) (metrics, error) {
	before, err := c.listOffsets(ctx, earliestOffset, t)
	if err != nil {
		return nil, err
	}

	var after offsets
	result, err := oneKiBRecordLoad(t).produceAndVerify(ctx, c, func() (err error) {
		for wait, end :=
			duration,
			time.Now().Add(duration+3*retentionDuration); time.Now().Before(end); wait = retentionPollInterval {
			if err := harness.Sleep(ctx, wait); err != nil {
				return err
			}
			after, err = c.listOffsets(ctx, earliestOffset, t)
			if err != nil || countUnchangedOffsets(before, after) == 0 {
				return err
			}
		}

		return fmt.Errorf("retention deleted no records in %d of %d partitions",
			countUnchangedOffsets(before, after), t.partitions)
	})

	m := result.metrics()
	m[deletedRecords] = float64(after.sum() - before.sum())
	return m, err
}

func countUnchangedOffsets(before, after offsets) (partitions int) {
	for p, offset := range before { // The order does not affect a count.
		if after[p] == offset {
			partitions++
		}
	}
	return partitions
}

// prepareManyPartitions prepares two measurements, with 50 and with 5,000 partitions. The 5,000
// partitions get separate clusters, because even when idle they would slow down the measurement
// with 50 partitions.
func prepareManyPartitions(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	few := partitionTestLoad(10)
	many := partitionTestLoad(1000)
	small, err := r.sharedClusters(ctx, few.topics...)
	if err != nil {
		return nil, err
	}

	large, err := r.startClusters(ctx, &r.caseClusters, harness.Config{})
	if err != nil {
		return nil, err
	}

	// Write one batch to every partition before the measurement, because the first write to a
	// partition costs more than later ones.
	firstWrites := many
	firstWrites.recordsMax = partitionTestTopicCount * 1000 * batchBytesMax / many.recordBytes
	err = forEachCluster(large, func(c *cluster) error {
		c.Logf("creating 5,000 partitions")
		if err := c.createTopics(ctx, many.topics...); err != nil {
			return err
		}
		c.Logf("writing a batch to every partition")
		_, err := firstWrites.produceAndVerify(ctx, c, nil)
		return err
	})

	return []benchmarkStep{
		{fewPartitionsStepName, small, few.newMeasureFunc(loadDuration)},
		{manyPartitionsStepName, large, many.newMeasureFunc(loadDuration)},
	}, err
}

func partitionTestLoad(partitionsPerTopic int) load {
	l := load{producers: 4, recordBytes: 100, bufferedRecordsMax: 16_384}
	for i := range partitionTestTopicCount {
		l.topics = append(l.topics, topic{name: fmt.Sprint("partitions-", i), partitions: partitionsPerTopic})
	}
	return l
}
