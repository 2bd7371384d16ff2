package kafka

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// results is the content of a results file.
type results struct {
	Cases []caseResult `json:"cases"`
}

type caseResult struct {
	Name    string    `json:"name"`
	Started time.Time `json:"started"`
	Scale   float64   `json:"scale"`
	// A remark that the report prints below the results table.
	Note string `json:"note,omitempty"`
	// Why the case failed; the report then ignores Samples.
	Error string `json:"error,omitempty"`

	// Samples maps a system's name and a metric key to the measured values, one per round.
	Samples map[string]map[string][]float64 `json:"samples"`
}

// record appends the metrics of one round.
func (c *caseResult) record(system, stepName string, m metrics) {
	if c.Samples == nil {
		c.Samples = make(map[string]map[string][]float64)
	}
	if c.Samples[system] == nil {
		c.Samples[system] = make(map[string][]float64)
	}

	for name, value := range m { // The order does not matter, because each metric has its own list.
		key := metricKey(stepName, name)
		c.Samples[system][key] = append(c.Samples[system][key], value)
	}
}

func (m metrics) String() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(m)) {
		pairs = append(pairs, name+"="+harness.FormatSignificantDigits(m[name]))
	}
	return strings.Join(pairs, " ")
}

// add adds the result of a benchmark case, and replaces any earlier result of that case.
func (r *results) add(c caseResult) {
	r.Cases = append(slices.DeleteFunc(r.Cases, func(earlier caseResult) bool { return earlier.Name == c.Name }), c)
}

// write saves the results as JSON. It replaces the file atomically, so that an interruption cannot
// lose the results that were saved earlier.
func (r *results) write(file string) error {
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return fmt.Errorf("encoding the results: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", append(text, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// readResults merges results files. A later file replaces the cases of earlier ones.
func readResults(files []string) (merged results, err error) {
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return results{}, err
		}

		var r results
		if err := json.Unmarshal(text, &r); err != nil {
			return results{}, fmt.Errorf("reading results file %s: %w", file, err)
		}

		for _, c := range r.Cases {
			if !slices.Contains(caseNames(), c.Name) {
				return results{}, fmt.Errorf("reading results file %s: unknown case %q", file, c.Name)
			}
			merged.add(c)
		}
	}
	return merged, nil
}
