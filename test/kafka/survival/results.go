package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
)

type outcome string

const (
	outcomeOK      outcome = "ok"
	outcomeStops   outcome = "stops"
	outcomeLoses   outcome = "loses"
	outcomeRepeats outcome = "repeats"
	outcomeExposes outcome = "exposes"
)

// errorSeparator separates the first and the last error in the detail of a result.
const errorSeparator = "; then "

type cellKey struct{ system, event, client, role string }

func (k cellKey) on(system string) cellKey {
	k.system = system
	return k
}

// result is one run of one cell.
type result struct {
	outcome outcome
	detail  string
}

type results struct {
	versions map[string]string // by client
	cells    map[cellKey][]result
}

func newResults() *results {
	return &results{versions: map[string]string{}, cells: map[cellKey][]result{}}
}

func (r *results) add(other *results) {
	maps.Copy(r.versions, other.versions)
	for key, runs := range other.cells { // The order does not matter.
		r.cells[key] = append(r.cells[key], runs...)
	}
}

func (r *results) count(key cellKey, want outcome) int {
	count := 0
	for _, run := range r.cells[key] {
		if run.outcome == want {
			count++
		}
	}
	return count
}

// stopsWithoutRace reports whether a run of the cell stopped for a reason other than a client race.
func (r *results) stopsWithoutRace(key cellKey) bool {
	return slices.ContainsFunc(r.cells[key], func(run result) bool {
		return run.outcome == outcomeStops && !isClientRace(key, run)
	})
}

// regressions describes the failed runs on multiraftd. It accepts only a client race, or the stop of
// a cell that is published as stopping on both systems.
func (r *results) regressions(published *results) []string {
	var found []string
	for key, runs := range r.cells { // The order does not matter, because the result is sorted.
		onKafka := key.on(systemKafka)
		mayStop := published.stopsWithoutRace(key) && published.count(onKafka, outcomeStops) > 0
		for _, run := range runs {
			if key.system != systemMultiraftd || run.outcome == outcomeOK {
				continue
			}
			if run.outcome == outcomeStops && mayStop || isClientRace(key, run) {
				continue
			}

			found = append(found, fmt.Sprintf("%s: %s-%s %s (published: %s, on Kafka: %s): %s", key.event, key.client,
				key.role, run.outcome, published.summarize(key), published.summarize(onKafka), run.detail))
		}
	}

	slices.Sort(found)
	return found
}

// summarize returns a cell's outcome, with counts if its runs differ.
func (r *results) summarize(key cellKey) string {
	runs := r.cells[key]
	if len(runs) == 0 {
		return "not run"
	}
	if r.count(key, runs[0].outcome) == len(runs) {
		return string(runs[0].outcome)
	}

	var parts []string
	for _, failure := range []outcome{outcomeStops, outcomeLoses, outcomeRepeats, outcomeExposes} {
		if count := r.count(key, failure); count > 0 {
			parts = append(parts, fmt.Sprintf("%s %d of %d", failure, count, len(runs)))
		}
	}
	return strings.Join(parts, ", ")
}

// save writes sorted lines of two forms: "version CLIENT VERSION", and
// "SYSTEM EVENT CLIENT ROLE OUTCOME RUNS [DETAIL]".
func (r *results) save(file string) error {
	var lines []string
	for client, version := range r.versions { // The order does not matter.
		lines = append(lines, "version "+client+" "+version)
	}

	for key, runs := range r.cells { // The order does not matter.
		counts := map[result]int{}
		for _, run := range runs {
			counts[run]++
		}
		for run, count := range counts { // The order does not matter.
			line := fmt.Sprintln(key.system, key.event, key.client, key.role, run.outcome, count, run.detail)
			lines = append(lines, strings.TrimSpace(line))
		}
	}

	slices.Sort(lines)
	return os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644)
}

func loadResults(file string) (*results, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	r := newResults()
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) == 3 && words[0] == "version" {
			r.versions[words[1]] = words[2]
			continue
		}
		if len(words) < 6 {
			return nil, fmt.Errorf("reading %s: the line %q is too short", file, line)
		}

		count, err := strconv.Atoi(words[5])
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", file, err)
		}

		key := cellKey{words[0], words[1], words[2], words[3]}
		for range count {
			r.cells[key] = append(r.cells[key], result{outcome(words[4]), strings.Join(words[6:], " ")})
		}
	}
	return r, nil
}
