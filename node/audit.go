package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/router/access"
)

const (
	// auditQueueBytesMax limits the size of the audit lines that wait to be written. Half of it is
	// reserved for lines that record administrative changes, so that a flood of denied requests
	// cannot displace those lines.
	auditQueueBytesMax = 16 << 20
	// auditFieldBytesMax and auditDetailsBytesMax are the sizes at which the fields of an audit
	// line are truncated. The Details field has the higher limit, enough for the offsets of 1,000
	// partitions.
	auditFieldBytesMax   = 2 << 10
	auditDetailsBytesMax = 32 << 10

	auditFlushInterval    = 100 * time.Millisecond // time between two flushes of the queue
	auditErrorLogInterval = time.Minute            // minimum time between two logged write errors
)

// auditLog writes denied requests and administrative actions to a file. It never blocks a request:
// lines that arrive faster than the disk can write them are dropped and counted.
type auditLog struct {
	path                   string
	log                    *slog.Logger
	nodeID                 atomic.Uint64 // node ID; 0 until it is known
	droppedLines           atomic.Uint64
	stopRequested, stopped chan struct{}
	linesQueued            chan struct{} // wakes writeLoop
	file                   *os.File
	errorLoggedAt          time.Time

	mu         sync.Mutex
	queuedText []byte // complete lines that are not written yet
}

// auditLine is the JSON form of one audit event.
type auditLine struct {
	Time        string          `json:"time"`
	Node        uint64          `json:"node"`
	Principal   string          `json:"who"`
	Certificate string          `json:"certificate,omitempty"`
	Groups      string          `json:"groups,omitempty"`
	RemoteHost  string          `json:"from,omitempty"`
	Action      string          `json:"what"`
	Decision    access.Decision `json:"decision"`
	Reason      string          `json:"why,omitempty"`
	Operation   string          `json:"operation,omitempty"`
	Target      string          `json:"target,omitempty"`
	Details     string          `json:"details,omitempty"`
}

// openAuditLog opens the file immediately, so that a node that cannot write it fails at startup.
func openAuditLog(path string, log *slog.Logger) (*auditLog, error) {
	a := &auditLog{path: path, log: log, stopRequested: make(chan struct{}), stopped: make(chan struct{})}
	a.linesQueued = make(chan struct{}, 1)
	if err := a.reopen(); err != nil {
		return nil, err
	}
	go a.writeLoop()
	return a, nil
}

// close writes the queued lines and stops the writer. Events recorded later are discarded.
func (a *auditLog) close() {
	close(a.stopRequested)
	<-a.stopped
}

// reopen opens the file at a.path, unless that file is already open. This supports log rotation.
func (a *auditLog) reopen() error {
	if a.file != nil {
		was, err := a.file.Stat()
		is, missing := os.Stat(a.path)
		if err == nil && missing == nil && os.SameFile(was, is) {
			return nil
		}
		_ = a.file.Close() // the file is not buffered, so a failed Close loses no data
	}

	var err error
	a.file, err = os.OpenFile(a.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	return err
}

// record queues an audit event for writing. It never waits for the disk, and drops the event if the
// queue is full.
func (a *auditLog) record(e access.Event) {
	line := auditLine{
		Time:        time.Now().UTC().Format("2006-01-02T15:04:05.000Z"),
		Node:        a.nodeID.Load(),
		Principal:   truncateAuditField(callerName(e.Who), auditFieldBytesMax),
		Certificate: truncateAuditField(e.Who.Certificate.Readable(), auditFieldBytesMax),
		Groups:      truncateAuditField(e.Groups, auditFieldBytesMax),
		RemoteHost:  truncateAuditField(e.Who.Host, auditFieldBytesMax),
		Action:      truncateAuditField(e.Act, auditFieldBytesMax),
		Decision:    e.Decision,
		Operation:   e.Operation,
		Target:      truncateAuditField(e.Target, auditFieldBytesMax),
		Details:     truncateAuditField(e.Details, auditDetailsBytesMax),
	}

	if e.Why != nil {
		line.Reason = truncateAuditField(e.Why.Error(), auditFieldBytesMax)
	}

	text := line.encode()
	limit := auditQueueBytesMax
	if e.Decision != access.Done && e.Decision != access.Unknown {
		limit /= 2
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	if len(a.queuedText)+len(text) > limit {
		a.droppedLines.Add(1)
		return
	}

	a.queuedText = append(a.queuedText, text...)
	select {
	case a.linesQueued <- struct{}{}:
	default: // a wake-up is already pending
	}
}

func truncateAuditField(text string, bytesMax int) string {
	if len(text) <= bytesMax {
		return text
	}
	return strings.ToValidUTF8(text[:bytesMax], "") + "..."
}

// encode returns the line as JSON, with a line break at the end. It also escapes the invisible
// characters that encoding/json does not escape, because a client could use them to forge or hide
// log content. For example, some programs treat U+0085 as a line break, and terminals obey control
// and text direction characters.
func (l auditLine) encode() []byte {
	plain, _ := json.Marshal(l) // cannot fail for strings and numbers
	text := make([]byte, 0, len(plain)+1)
	for _, r := range string(plain) {
		if unicode.IsPrint(r) {
			text = utf8.AppendRune(text, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			text = fmt.Appendf(text, `\u%04x`, unit)
		}
	}
	return append(text, '\n')
}

// checkAndAuditConsoleRequest returns an error if a web console request may come from another host
// (see checkClientOnSameHost). It writes a refused form submission (POST) to the audit log. The
// gRPC services normally write the audit log, but a refused request never reaches them.
func (p *httpHandlers) checkAndAuditConsoleRequest(r *http.Request, caller access.Caller) error {
	err := p.checkClientOnSameHost(r, caller)
	if err != nil && r.Method == http.MethodPost {
		p.authorizer.Note(access.Event{
			Who:       caller,
			Act:       "submit-form " + r.URL.Path,
			Decision:  access.Refused,
			Why:       err,
			Operation: "submit-form",
			Target:    r.URL.Path,
		})
	}
	return err
}

func callerName(who access.Caller) string {
	if who.Node != 0 {
		return fmt.Sprint("node ", who.Node)
	}
	return who.Principal()
}

// writeLoop flushes the queue until close is called. It sleeps while the queue is empty.
func (a *auditLog) writeLoop() {
	defer close(a.stopped)

	var flushDue <-chan time.Time
	began := time.Now()

	for {
		select {
		case <-a.linesQueued:
			if flushDue == nil {
				flushDue = time.After(untilNextMultiple(began, auditFlushInterval))
			}
		case <-flushDue:
			flushDue = nil
			a.flush()
		case <-a.stopRequested:
			a.flush()
			_ = a.file.Close() // the file is not buffered, so a failed Close loses no data
			return
		}
	}
}

// flush writes the queued lines to the file.
func (a *auditLog) flush() {
	a.mu.Lock()
	text := a.queuedText
	a.queuedText = nil
	a.mu.Unlock()

	if len(text) == 0 {
		return
	}

	err := a.reopen()
	if err == nil {
		_, err = a.file.Write(text)
	}
	if err == nil {
		return
	}

	a.droppedLines.Add(uint64(bytes.Count(text, []byte("\n"))))
	if now := time.Now(); now.Sub(a.errorLoggedAt) >= auditErrorLogInterval {
		a.errorLoggedAt = now
		a.log.Error("cannot write to --audit-log: audit events are being lost", "file", a.path, "err", err)
	}
}

// Each calls f with the audit log's only metric, the number of dropped lines. It implements
// metrics.CounterSource. The receiver may be nil.
func (a *auditLog) Each(f func(name, label, value, help string, v uint64)) {
	lost := uint64(0)
	if a != nil {
		lost = a.droppedLines.Load()
	}
	f("audit_lines_lost_total", "", "", "Audit log lines dropped because the disk was too slow or a write failed.",
		lost)
}
