package node

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
)

const (
	auditLinesMax      = 4096                   // that wait for the file
	auditInterval      = 100 * time.Millisecond // between two writes
	auditComplaintTime = time.Minute            // between two warnings that it can't be written
)

// audit writes to a file of its own who was refused what, and what was done to the cluster. Nobody waits for it: what comes faster than
// the disk takes it is lost, and counted.
type audit struct {
	path         string
	log          *slog.Logger
	node         atomic.Uint64 // 0 = it is not known yet
	lines        chan auditLine
	lost         atomic.Uint64
	end, ended   chan struct{}
	file         *os.File
	complainedAt time.Time
}

// auditLine is one line of the file.
type auditLine struct {
	Time     string          `json:"time"`
	Node     uint64          `json:"node"`
	Who      string          `json:"who"`
	From     string          `json:"from,omitempty"`
	What     string          `json:"what"`
	Decision access.Decision `json:"decision"`
	Why      string          `json:"why,omitempty"`
}

// openAudit opens the file, so that a node which can't write it says so at once.
func openAudit(path string, log *slog.Logger) (*audit, error) {
	a := &audit{path: path, log: log, lines: make(chan auditLine, auditLinesMax), end: make(chan struct{}), ended: make(chan struct{})}
	if err := a.reopen(); err != nil {
		return nil, err
	}
	go a.run()
	return a, nil
}

// close writes what is left. What is noted later is nobody's.
func (a *audit) close() {
	close(a.end)
	<-a.ended
}

// reopen begins a new file where the one before has been moved away, as rotating does.
func (a *audit) reopen() error {
	if a.file != nil {
		was, err := a.file.Stat()
		is, missing := os.Stat(a.path)
		if err == nil && missing == nil && os.SameFile(was, is) {
			return nil
		}
		_ = a.file.Close() // what was written is written
	}
	var err error
	a.file, err = os.OpenFile(a.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	return err
}

// note is access.Config's Noted.
func (a *audit) note(e access.Event) {
	line := auditLine{Time: time.Now().UTC().Format("2006-01-02T15:04:05.000Z"), Node: a.node.Load(), Who: nameOf(e.Who), From: e.Who.Host, What: e.Act, Decision: e.Decision}
	if e.Why != nil {
		line.Why = e.Why.Error()
	}
	select {
	case a.lines <- line:
	default:
		a.lost.Add(1)
	}
}

func nameOf(who access.Caller) string {
	if who.Node != 0 {
		return fmt.Sprint("node ", who.Node)
	}
	return who.Principal()
}

// run writes lines until close.
func (a *audit) run() {
	defer close(a.ended)
	t := time.NewTicker(auditInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			a.write()
		case <-a.end:
			a.write()
			_ = a.file.Close() // what was written is written
			return
		}
	}
}

// write writes what has come by now.
func (a *audit) write() {
	var text []byte
	n := len(a.lines)
	for range n {
		b, _ := json.Marshal(<-a.lines) // of text alone, so it never fails
		text = append(append(text, b...), '\n')
	}
	if n == 0 {
		return
	}
	err := a.reopen()
	if err == nil {
		_, err = a.file.Write(text)
	}
	if err == nil {
		return
	}
	a.lost.Add(uint64(n))
	if now := time.Now(); now.Sub(a.complainedAt) >= auditComplaintTime {
		a.complainedAt = now
		a.log.Error("cannot write to --audit-log: audit events are being lost", "file", a.path, "err", err)
	}
}

// Each is part of counterSource.
func (a *audit) Each(f func(name, label, value, help string, v uint64)) {
	lost := uint64(0)
	if a != nil {
		lost = a.lost.Load()
	}
	f("audit_lines_lost_total", "", "", "Audit log lines dropped because the disk was too slow or a write failed.", lost)
}
