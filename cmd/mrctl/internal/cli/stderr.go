package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
)

// together is stderr for all who write to it at once: partitions that are followed, progress, and the client's log.
type together struct {
	mu sync.Mutex
	io.Writer
}

func (t *together) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.Writer.Write(p)
}

// spoken is the client's log as a command tells it: "mrctl: no node answers, trying on: call append, for 3s". It has no
// levels, and leaves out groups and what a logger has with it: the client uses neither.
type spoken struct{ io.Writer }

func (spoken) Enabled(context.Context, slog.Level) bool { return true }
func (s spoken) WithAttrs([]slog.Attr) slog.Handler     { return s }
func (s spoken) WithGroup(string) slog.Handler          { return s }

func (s spoken) Handle(_ context.Context, r slog.Record) error {
	var details []string
	r.Attrs(func(a slog.Attr) bool {
		details = append(details, a.Key+" "+a.Value.String())
		return true
	})
	said := strings.TrimPrefix(r.Message, "multiraftd: ")
	if len(details) > 0 {
		said += ": " + strings.Join(details, ", ")
	}
	_, err := fmt.Fprintf(s, "mrctl: %s\n", said)
	return err
}
