package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestJobLedgerDetectsFaults(t *testing.T) {
	for events, want := range map[string]string{
		"done 0 0\ndone 0 1\ndone 0 1\nconfirmed 0 1\n":      "<nil>",
		"done 0 0\ndone 0 1":                                 "is lost",
		"done 0 0\ndone 0 1\nconfirmed 0 1\nconfirmed 0 1\n": "confirmed twice",
	} {
		l := newJobLedger()
		l.readEvents(strings.NewReader(events))
		if got := fmt.Sprint(l.verify([]int64{2})); !strings.Contains(got, want) {
			t.Errorf("verify() after %q = %s, want %q", events, got, want)
		}
	}
}
