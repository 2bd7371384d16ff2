package main

import (
	"fmt"
	"strings"
	"testing"
)

// runLedgerScript runs the space-separated steps in script on a ledger, and returns the first
// error. The ledger has one transfer, which moves 5 units between two accounts. Its debit is at
// offset 0 of partition 0, and its credit is at offset 0 of partition 1.
func runLedgerScript(script string) error {
	var l ledger
	transfer := l.newTransfer()
	reader := l.newReader()
	postings := []posting{{partition: 0, account: 0, amount: -5}, {partition: 1, account: 1, amount: 5}}
	debit := formatPosting(transfer, postings[0])
	credit := formatPosting(transfer, postings[1])
	steps := map[string]func() error{
		"request":       func() error { return l.requestCommit(transfer, postings) },
		"reuse-offsets": func() error { return l.requestCommit(l.newTransfer(), postings) },
		"committed":     func() error { return l.recordResult(transfer, transferCommitted, "committed") },
		"aborted":       func() error { return l.recordResult(transfer, transferAborted, "aborted") },
		"debit":         func() error { return reader.read(0, 0, debit) },
		"credit":        func() error { return reader.read(1, 0, credit) },
		"debit-copy":    func() error { return reader.read(0, 1, debit) },
		"wrong-credit":  func() error { return reader.read(1, 0, []byte("0 1 6")) },
		"garbage":       func() error { return reader.read(1, 0, []byte("7 1 5")) },
		"marker0":       func() error { return reader.read(0, 1, nil) },
		"marker1":       func() error { return reader.read(1, 1, nil) },
		"overwritten":   func() error { return reader.read(1, 0, nil) },
		"new-reader": func() error {
			reader = l.newReader()
			return nil
		},
		"end": l.checkComplete,
	}

	for step := range strings.FieldsSeq(script) {
		if err := steps[step](); err != nil {
			return err
		}
		if err := reader.checkBalancesSumToZero(); err != nil {
			return err
		}
	}

	return nil
}

func TestLedgerAcceptsCorrectHistories(t *testing.T) {
	t.Parallel()
	for _, script := range []string{
		"request committed debit marker0 credit marker1 end",
		"request credit committed debit end",
		"request debit credit new-reader credit debit end",
		"request marker0 marker1 end",
		"marker0 request aborted marker1 end",
		"aborted marker0 marker1 end",
	} {
		if err := runLedgerScript(script); err != nil {
			t.Errorf("runLedgerScript(%q) = %v, want nil", script, err)
		}
	}
}

func TestLedgerDetectsViolations(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		"debit":                                   "uncommitted:",
		"aborted debit":                           "uncommitted:",
		"request aborted debit":                   "aborted or torn:",
		"request marker1 debit":                   "aborted or torn:",
		"request debit marker1":                   "lost or torn:",
		"request committed marker0":               "lost or torn:",
		"request committed overwritten":           "lost or torn:",
		"request debit credit new-reader marker0": "lost or torn:",
		"request debit aborted":                   "both committed and aborted",
		"marker0 request committed":               "both committed and aborted",
		"request debit debit":                     "duplicated:",
		"request debit debit-copy":                "duplicated:",
		"request debit wrong-credit":              "wrong sum:",
		"request garbage":                         "no producer wrote",
		"request committed debit end":             "lost:",
		"request reuse-offsets":                   "lost:",
	} {
		if err := runLedgerScript(script); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("runLedgerScript(%q) = %v, want an error containing %q", script, err, want)
		}
	}
}

func TestHangingTransactionIsDetected(t *testing.T) {
	t.Parallel()
	ends := [ledgerPartitionCount]int64{4, 9}
	if err := checkNoOpenTransactions(ends, ends); err != nil {
		t.Error(err)
	}
	if checkNoOpenTransactions([ledgerPartitionCount]int64{4, 7}, ends) == nil {
		t.Error("checkNoOpenTransactions succeeded with a last stable offset below the high watermark, want an error")
	}
}
