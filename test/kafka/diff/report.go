package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	printedFailuresMax = 2 // failures to print; the report file lists all of them
	// Limit for the length of one request or response in printed output, in bytes.
	printedLineBytesMax = 400
	// summaryValuesMax limits how many pairs of Kafka's and multiraftd's values the summary shows
	// for one field.
	summaryValuesMax = 12
	// summaryKeysMax limits the list item keys, such as topic names, that the summary shows for one
	// pair of differing values.
	summaryKeysMax = 10
)

// report holds the results of comparing Kafka's recorded responses with multiraftd's.
type report struct {
	comparisons []*comparison
	problems    []string // failures of the whole run, rather than of one test script
}

// compareRecordings compares Kafka's and multiraftd's responses for each test script in the plan.
// If Kafka has reached the state for every script, it makes two more checks:
//   - If the plan has no filter, every request version that multiraftd offers must have been
//     compared.
//   - If the plan includes all default scripts, the differences in accepted.yaml must have
//     occurred.
func compareRecordings(p testPlan, kafka, multiraftd *recording, accepted acceptedDifferences) (*report, error) {
	r := new(report)
	if !maps.Equal(kafka.Offered, multiraftd.Offered) {
		r.problems = append(r.problems,
			"multiraftd offered other versions when Kafka's responses were recorded; record both clusters again")
		return r, nil
	}

	for _, spec := range p.scripts(multiraftd.Offered) {
		a := kafka.find(spec.name)
		b := multiraftd.find(spec.name)
		if a == nil || b == nil {
			r.problems = append(r.problems, spec.name+" has not been recorded for both clusters")
			continue
		}

		c, err := compareTranscripts(a, b, accepted)
		if err != nil {
			return nil, err
		}
		r.comparisons = append(r.comparisons, c)
	}

	if len(r.comparisons) == len(r.scriptsNotRun()) && (len(r.comparisons) == 0 || p.filter == nil) {
		r.problems = append(r.problems, "no script was compared")
	}
	if len(r.scriptsNotRun()) > 0 {
		return r, nil
	}

	if p.filter == nil {
		r.checkCoverage(multiraftd.Offered)
	}

	if p.includesDefaultScripts() {
		for _, c := range accepted.unmatchedPatterns() {
			r.problems = append(r.problems, fmt.Sprintf("accepted.yaml lists a difference that no script shows: %s", c))
		}
	}
	return r, nil
}

func (r *recording) find(script string) *transcript {
	if i := slices.IndexFunc(r.Transcripts, func(t *transcript) bool { return t.Script == script }); i >= 0 {
		return r.Transcripts[i]
	}
	return nil
}

// checkCoverage adds a problem for each request type that has a version that was never compared.
func (r *report) checkCoverage(offered apiVersions) {
	compared := map[kmsg.Key][]int16{}
	for _, c := range r.comparisons {
		for _, s := range c.steps {
			compared[s.exchange.Key] = append(compared[s.exchange.Key], s.exchange.Version)
		}
	}

	for _, key := range slices.Sorted(maps.Keys(offered)) {
		var missing []int16
		for version := offered[key].Min; version <= offered[key].Max; version++ {
			if !slices.Contains(compared[key], version) {
				missing = append(missing, version)
			}
		}

		if len(missing) > 0 {
			r.problems = append(r.problems,
				fmt.Sprintf("multiraftd offers %s in versions %v, which were never compared", key.Name(), missing))
		}
	}
}

func (r *report) failures() []*comparison {
	return slices.DeleteFunc(slices.Clone(r.comparisons), func(c *comparison) bool { return !c.failed() })
}

func (r *report) scriptsNotRun() (names []string) {
	for _, c := range r.comparisons {
		if c.notRunReason != "" {
			names = append(names, c.script)
		}
	}
	return names
}

func (r *report) passed() bool { return len(r.problems) == 0 && len(r.failures()) == 0 }

// reportWriter formats a report. A brief report has only the first failures, and short lines.
type reportWriter struct {
	strings.Builder
	brief bool
}

func (r *report) write(out io.Writer, brief bool) error {
	w := &reportWriter{brief: brief}
	failures := r.failures()
	for i, c := range failures {
		if !brief || i < printedFailuresMax {
			w.writeFailure(c)
		}
	}

	w.writeSummary(failures)
	for _, c := range failures {
		for _, problem := range c.problems {
			w.line("PROBLEM %s: %s", c.script, problem)
		}
	}

	for _, problem := range r.problems {
		w.line("PROBLEM %s", problem)
	}

	var steps, skipped, differences, unaccepted int
	for _, c := range r.comparisons {
		if c.notRunReason != "" {
			w.line("NOT RUN %s: %s", c.script, c.notRunReason)
		}

		steps = steps + len(c.steps)
		skipped = skipped + c.skippedSteps
		unaccepted = unaccepted + len(c.unacceptedDifferences())
		for _, s := range c.steps {
			differences += len(s.differences)
		}
	}

	w.line("%d of %d scripts failed, and %d were not run.", len(failures), len(r.comparisons), len(r.scriptsNotRun()))
	w.line("%d requests were compared, and %d were skipped after a divergence or an early stop.", steps, skipped)
	w.line("%d differing fields are listed in accepted.yaml, and %d are not.", differences-unaccepted, unaccepted)
	_, err := io.WriteString(out, w.String())
	return err
}

func (w *reportWriter) line(format string, args ...any) {
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), "\n") {
		if w.brief && len(line) > printedLineBytesMax {
			line = line[:printedLineBytesMax] + "..."
		}
		w.WriteString(line + "\n")
	}
}

// writeFailure writes the report of a failed script. It lists the requests up to the last
// unaccepted difference, and the response fields that differ.
func (w *reportWriter) writeFailure(c *comparison) {
	seed := ""
	if number, ok := strings.CutPrefix(c.script, randomScriptPrefix); ok {
		seed = "SEED=" + number + " "
	}

	w.line("FAIL %s; repeat it with: make test-kafka-diff %sARGS='-run %s'", c.script, seed, c.script)
	steps := c.steps
	if differences := c.unacceptedDifferences(); len(c.problems) == 0 {
		steps = steps[:differences[len(differences)-1].step.number]
	}

	for _, s := range steps {
		w.line("  %3d %s", s.number, s.describe(nil))
		failed := false
		for _, d := range s.differences {
			if !d.accepted {
				failed = true
				w.line("        DIFFERENT %s: kafka %s, multiraftd %s", d.field, d.kafka, d.multiraftd)
			}
		}

		if failed && !w.brief {
			w.line("        kafka:      %s\n        multiraftd: %s", s.responses[0], s.responses[1])
		}
	}

	w.line("")
}

// writeSummary groups the unaccepted differences by request, field and values.
func (w *reportWriter) writeSummary(failures []*comparison) {
	byField := map[string]map[string][]*difference{}
	for _, c := range failures {
		for _, d := range c.unacceptedDifferences() {
			field := d.step.exchange.Key.Name() + " " + listItemKeyPattern.ReplaceAllString(d.field, "[*]")
			if byField[field] == nil {
				byField[field] = map[string][]*difference{}
			}
			values := fmt.Sprintf("kafka %s, multiraftd %s", d.kafka, d.multiraftd)
			byField[field][values] = append(byField[field][values], d)
		}
	}

	if len(byField) > 0 {
		w.line("SUMMARY of the differences by request and field, each with its shortest example")
	}

	for _, field := range slices.Sorted(maps.Keys(byField)) {
		w.line("%s", field)
		for i, values := range slices.Sorted(maps.Keys(byField[field])) {
			if i == summaryValuesMax {
				w.line("  and %d other pairs of values", len(byField[field])-i)
				break
			}
			w.writeDifferenceGroup(values, byField[field][values])
		}
	}
}

func (w *reportWriter) writeDifferenceGroup(values string, group []*difference) {
	example := group[0]
	exampleText := group[0].step.describe(group[0].keys)
	versions := versionRange{example.step.exchange.Version, example.step.exchange.Version}
	keys := map[string]bool{}

	for _, d := range group {
		versions = versionRange{min(versions.Min, d.step.exchange.Version), max(versions.Max, d.step.exchange.Version)}
		keys[strings.Join(d.keys, "/")] = true
		if text := d.step.describe(d.keys); len(text) < len(exampleText) {
			example, exampleText = d, text
		}
	}

	listed := slices.Sorted(maps.Keys(keys))
	if len(listed) > summaryKeysMax {
		listed = append(listed[:summaryKeysMax], "...")
	}

	w.line("  %s: %d times in versions %d-%d %v", values, len(group), versions.Min, versions.Max, listed)
	w.line("    %s request %d: %s", example.step.script, example.step.number, exampleText)
}
