package main

import (
	"os"
	"strings"
	"testing"
)

func TestRegressionsCompareWithKafka(t *testing.T) {
	const hang = "offset does not return"
	for _, c := range []struct {
		event, role string
		ours        result
		kafka       outcome
		want        int
	}{
		{"move", roleBusy, result{outcomeOK, ""}, outcomeStops, 0},
		{"move", roleBusy, result{outcomeStops, hang}, outcomeStops, 0},
		{"move", roleBusy, result{outcomeStops, hang}, outcomeOK, 1},
		{"move", roleBusy, result{outcomeLoses, ""}, outcomeLoses, 1},
		{"move", roleBusy, result{outcomeRepeats, ""}, outcomeStops, 1},
		{"kill", roleBusy, result{outcomeStops, hang}, outcomeOK, 0},
		{"kill", roleBusy, result{outcomeStops, "fenced"}, outcomeOK, 1},
		{"kill", roleOpen, result{outcomeStops, hang}, outcomeOK, 1},
	} {
		key := cellKey{systemMultiraftd, c.event, "kafka-python", c.role}
		r := newResults()
		r.cells[key] = []result{{outcome: outcomeOK}, c.ours}
		r.cells[key.on(systemKafka)] = []result{{outcome: c.kafka}}

		if got := r.regressions(r); len(got) != c.want {
			t.Errorf("regressions(%+v) = %q, want %d", c, got, c.want)
		}
	}
}

func TestPageShowsPublishedResults(t *testing.T) {
	t.Chdir("../../..")
	published, err := loadResults(resultsFile)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(pageFile)
	if err != nil {
		t.Fatal(err)
	}

	if want := renderTables(published); !strings.Contains(string(page), want) {
		t.Errorf("%s does not match %s, want these tables:\n%s", pageFile, resultsFile, want)
	}
	if got, want := len(published.cells), 2*len(events)*len(clients)*len(roles); got != want {
		t.Errorf("%s has %d cells, want %d", resultsFile, got, want)
	}
	if worse := published.regressions(published); worse != nil {
		t.Errorf("regressions(published results) = %q, want none", worse)
	}
}
