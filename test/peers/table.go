package main

import (
	"debug/buildinfo"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/trial"
)

// resultTable holds the results of one workload, with one row per system. The first row is the
// baseline.
type resultTable struct {
	workload workload
	rows     []*resultRow
}

type resultRow struct {
	system  benchmarkedSystem
	results []*trial.Results // by round; nil if the run failed
}

// addResult records the result of the next round.
func (r *resultRow) addResult(f trial.Results, err error) {
	if err != nil {
		r.results = append(r.results, nil)
		return
	}
	r.results = append(r.results, &f)
}

func newTable(w workload, systems []benchmarkedSystem) *resultTable {
	t := &resultTable{workload: w}
	for _, s := range systems {
		if s.adaptWorkload != nil {
			if _, skip := s.adaptWorkload(w); skip {
				continue
			}
		}
		t.rows = append(t.rows, &resultRow{system: s})
	}
	return t
}

// columnValues returns the result of statisticOf for each successful round.
func (r *resultRow) columnValues(statisticOf func(*trial.Results) float64) (values []float64) {
	for _, f := range r.results {
		if f != nil {
			values = append(values, statisticOf(f))
		}
	}
	return values
}

// formatThroughputRatio returns the baseline's throughput divided by this row's, as text. It uses
// only the rounds in which both systems succeeded.
func (r *resultRow) formatThroughputRatio(base *resultRow) string {
	var these, those []float64
	for i, f := range r.results {
		if b := base.results[i]; f != nil && b != nil {
			these = append(these, b.RecordsPerS)
			those = append(those, f.RecordsPerS)
		}
	}

	switch mid, low, high := trial.RatioWithConfidenceInterval(these, those); len(these) {
	case 0:
		return "?"
	case 1:
		return trial.FormatSignificantDigits(mid) + " (one round)"
	default:
		return fmt.Sprintf("%s (%s to %s)",
			trial.FormatSignificantDigits(mid), trial.FormatSignificantDigits(low), trial.FormatSignificantDigits(high))
	}
}

// name returns the system's name, with the number of failed runs if there were any.
func (r *resultRow) name() string {
	if failed := len(r.results) - len(r.columnValues(recordsPerSecond)); failed > 0 {
		return fmt.Sprintf("%s (%d of %d runs failed)", r.system.name, failed, len(r.results))
	}
	return r.system.name
}

func recordsPerSecond(f *trial.Results) float64 { return f.RecordsPerS }

// resultColumn is a statistic whose median the table shows.
type resultColumn struct {
	name  string
	value func(*trial.Results) float64
}

// columns lists the table's columns in display order. The first alwaysShownColumnCount columns are
// always shown. The others are shown only if some system has a value for them.
var columns = []resultColumn{
	{"records/s", recordsPerSecond},
	{"MB/s", func(f *trial.Results) float64 { return f.MBPerS }},
	{"p50 ms", func(f *trial.Results) float64 { return f.Latency.P50 }},
	{"p99 ms", func(f *trial.Results) float64 { return f.Latency.P99 }},
	{"read MB/s", func(f *trial.Results) float64 { return f.ReadMBPerS }},
	{"processor µs/record", func(f *trial.Results) float64 { return f.CPUMicrosPerRecord }},
	{"MB of memory", func(f *trial.Results) float64 { return f.MemoryMB }},
}

const alwaysShownColumnCount = 4

// columns returns the columns to show: those that are always shown, and those for which some system
// has a value.
func (t *resultTable) columns() []resultColumn {
	shown := slices.Clone(columns[:alwaysShownColumnCount])
	for _, c := range columns[alwaysShownColumnCount:] {
		if slices.ContainsFunc(t.rows, func(r *resultRow) bool { return trial.Median(r.columnValues(c.value)) > 0 }) {
			shown = append(shown, c)
		}
	}
	return shown
}

// print writes a Markdown table with one row per system. A row shows the medians over all rounds,
// and the first system's throughput relative to that row's system.
func (t *resultTable) print(w io.Writer) {
	base := t.rows[0]
	shown := t.columns()
	fmt.Fprint(w, "| System | fsync before ack |")
	for _, c := range shown {
		fmt.Fprintf(w, " %s |", c.name)
	}

	fmt.Fprintf(w, " %s / it (95 %% interval) |\n%s|\n", base.system.name, strings.Repeat("|---", len(shown)+3))
	for _, r := range t.rows {
		fmt.Fprintf(w, "| %s | %s |", r.name(), r.system.fsyncGuarantee)
		for _, c := range shown {
			fmt.Fprintf(w, " %s |", trial.FormatSignificantDigits(trial.Median(r.columnValues(c.value))))
		}

		if r == base {
			fmt.Fprintln(w, " |")
		} else {
			fmt.Fprintf(w, " %s |\n", r.formatThroughputRatio(base))
		}
	}

	fmt.Fprintln(w)
}

// printNotes prints each system's durability guarantee, settings and versions.
func printNotes(w io.Writer, systems []benchmarkedSystem, versions map[string]string) {
	fmt.Fprintf(w, "Figures are medians over the rounds; MB are 10^6 bytes of values. "+
		"Ratios are of records/s, over the pairs of the rounds.\n\n")
	for _, s := range systems {
		fmt.Fprintf(w, "- %s: fsync before the acknowledgement: %s. %s", s.name, s.fsyncGuarantee, s.notes)
		if v := versions[s.name]; v != "" {
			fmt.Fprintf(w, " Built from %s.", v)
		}
		fmt.Fprintln(w)
	}
}

// modulesInVersionReport lists the modules whose versions are printed.
var modulesInVersionReport = []string{
	"github.com/nats-io/nats-server/v2", "github.com/nats-io/nats.go", "go.etcd.io/etcd/server/v3",
	"go.etcd.io/etcd/client/v3", "github.com/lni/dragonboat/v3", "github.com/twmb/franz-go",
}

// kafkaJarDir is the directory of Apache Kafka's JAR files, relative to thirdPartyBinSubdir.
const kafkaJarDir = "../kafka/server"

// readKafkaVersion returns the name of the Kafka server's JAR file, which includes its version.
func readKafkaVersion(dir string) (string, error) {
	found, err := filepath.Glob(filepath.Join(dir, kafkaJarDir, "kafka_*.jar"))
	if err == nil && len(found) != 1 {
		err = fmt.Errorf("%d archives of Apache Kafka", len(found))
	}
	if err != nil {
		return "", err
	}
	return strings.TrimSuffix(filepath.Base(found[0]), ".jar"), nil
}

// readVersions returns the versions of each system's programs, by system name.
func readVersions(dir string, systems []benchmarkedSystem) (map[string]string, error) {
	versions := make(map[string]string)
	for _, s := range systems {
		var list []string
		for _, program := range s.requiredBinaries {
			of, err := programVersions(dir, program)
			if err != nil {
				return nil, fmt.Errorf("%s: %w; make compare builds it, make compare-kafka-fsync Apache Kafka",
					s.name, err)
			}
			list = append(list, of...)
		}

		slices.Sort(list)
		versions[s.name] = strings.Join(slices.Compact(list), ", ")
	}
	return versions, nil
}

// programVersions returns the versions of the modulesInVersionReport that are linked into one
// program. For Apache Kafka it returns the version of the JAR file.
func programVersions(dir, program string) (list []string, err error) {
	if program == kafkaJarDir {
		v, err := readKafkaVersion(dir)
		return []string{v}, err
	}

	info, err := buildinfo.ReadFile(filepath.Join(dir, program))
	if err != nil {
		return nil, err
	}

	for _, m := range append(info.Deps, &info.Main) {
		if slices.Contains(modulesInVersionReport, m.Path) {
			list = append(list, m.Path+" "+m.Version)
		}
	}
	return list, nil
}
