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
		{"timeout", roleBusy, result{outcomeExposes, carriedOverSuffix}, outcomeOK, 0},
		{"timeout", roleBusy, result{outcomeExposes, "aborted record 53 was read"}, outcomeExposes, 1},
		{"kill", roleBusy, result{outcomeExposes, carriedOverSuffix + errorSeparator + hang}, outcomeOK, 1},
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

// A stop on Kafka does not excuse a new stop on multiraftd.
func TestRegressionsCompareWithPublished(t *testing.T) {
	stop := func(firstError string) result {
		const ended = "abort: KafkaJSNonRetriableError: Cannot continue to use transaction once ended"
		return result{outcomeStops, "commit: " + firstError + errorSeparator + ended}
	}

	ok := result{outcome: outcomeOK}
	closed := stop("KafkaJSConnectionClosedError: Closed connection")
	moved := stop("KafkaJSProtocolError: This is not the correct coordinator for this group")
	loading := stop("KafkaJSProtocolError: The coordinator is loading and hence can't process requests")

	for _, c := range []struct {
		event       string
		before, now result
		want        int
	}{
		{"kill", ok, closed, 0},
		{"restart", ok, moved, 0},
		{"restart", ok, loading, 1},
		{"kill", closed, loading, 1},
		{"expire", ok, closed, 1},
		{"timeout", ok, stop("fenced"), 1},
		{"timeout", stop("fenced"), stop("fenced"), 0},
	} {
		key := cellKey{systemMultiraftd, c.event, "KafkaJS", roleBusy}
		published := newResults()
		published.cells[key] = []result{c.before}
		published.cells[key.on(systemKafka)] = []result{closed}

		r := newResults()
		r.cells[key] = []result{c.now}
		if got := r.regressions(published); len(got) != c.want {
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
	if strings.Contains(renderTables(published), "not run") {
		t.Errorf("%s lacks some cells", resultsFile)
	}
	if worse := published.regressions(published); worse != nil {
		t.Errorf("regressions(published results) = %q, want none", worse)
	}
}
