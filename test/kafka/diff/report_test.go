package main

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestReportOfStoppedScript(t *testing.T) {
	missed := poll(t.Context(), 0, "the coordinators have moved", func() error { return errors.New("not yet") })
	unchanged := func(*kmsg.MetadataResponse) {}

	for name, tc := range map[string]struct {
		kafkaErr, multiraftdErr error
		change                  func(*kmsg.MetadataResponse)
		wantPassed, wantNotRun  bool
	}{
		"Kafka misses a state":       {missed, nil, unchanged, true, true},
		"multiraftd misses a state":  {nil, missed, unchanged, false, false},
		"both miss a state":          {missed, missed, unchanged, false, true},
		"the script fails otherwise": {io.ErrUnexpectedEOF, nil, unchanged, false, false},
		"an earlier response differs": {missed, nil,
			func(resp *kmsg.MetadataResponse) { resp.Topics[0].IsInternal = true }, false, true},
	} {
		kafka, multiraftd := testKafka.metadata(unchanged), testMultiraftd.metadata(tc.change)
		for script, err := range map[*transcript]error{kafka: tc.kafkaErr, multiraftd: tc.multiraftdErr} {
			if err != nil {
				script.recordFailure(err)
			} else {
				script.Exchanges = append(script.Exchanges, script.Exchanges[0])
			}
		}

		c, err := compareTranscripts(kafka, multiraftd, nil)
		if err != nil {
			t.Fatal(err)
		}

		r, text := &report{comparisons: []*comparison{c}}, new(strings.Builder)
		if err := r.write(text, true); err != nil {
			t.Fatal(err)
		}
		if r.passed() != tc.wantPassed || strings.Contains(text.String(), "NOT RUN scenario/test") != tc.wantNotRun {
			t.Errorf("%s: passed() = %v, want %v, and NOT RUN only if %v:\n%s",
				name, r.passed(), tc.wantPassed, tc.wantNotRun, text)
		}
	}
}
