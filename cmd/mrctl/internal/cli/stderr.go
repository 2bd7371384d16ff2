package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// lockedWriter serializes writes to stderr, which partition readers, progress reports and the
// client's logger use concurrently.
type lockedWriter struct {
	mu sync.Mutex
	io.Writer
}

func (t *lockedWriter) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.Writer.Write(p)
}

// plainLogHandler is a slog.Handler that prints the client library's log records in the style of
// mrctl's own messages, as "mrctl: MESSAGE: KEY VALUE, KEY VALUE". It omits the log level. It
// ignores WithAttrs and WithGroup, which the client library does not use.
type plainLogHandler struct{ io.Writer }

func (plainLogHandler) Enabled(context.Context, slog.Level) bool { return true }
func (s plainLogHandler) WithAttrs([]slog.Attr) slog.Handler     { return s }
func (s plainLogHandler) WithGroup(string) slog.Handler          { return s }

func (s plainLogHandler) Handle(_ context.Context, r slog.Record) error {
	var details []string
	r.Attrs(func(a slog.Attr) bool {
		details = append(details, a.Key+" "+a.Value.String())
		return true
	})

	message := strings.TrimPrefix(r.Message, "multiraftd: ")
	if len(details) > 0 {
		message += ": " + strings.Join(details, ", ")
	}

	_, err := fmt.Fprintf(s, "mrctl: %s\n", usertext.Printable(message))
	return err
}
