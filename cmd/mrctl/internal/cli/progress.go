package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
)

// ProgressInterval is how often a long-running command prints its progress.
const ProgressInterval = time.Second

// RunPeriodically calls f once per interval on a new goroutine. The returned function stops the
// goroutine and waits for it to exit.
func RunPeriodically(interval time.Duration, f func()) (stop func()) {
	done := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(interval)
		defer tick.Stop()

		for {
			select {
			case <-tick.C:
				f()
			case <-done:
				return
			}
		}
	}()

	return func() {
		close(done)
		<-ended
	}
}

// progressPollInterval is how long PollUntilDone sleeps between two progress queries.
const progressPollInterval = 250 * time.Millisecond

// The copy progress at the end of a state changes with every query, so it is printed less often.
const (
	copyProgressPrefix   = "; current copies: "
	copyProgressInterval = 5 * time.Second
)

// CopyProgress is implemented by the API message of the same name.
type CopyProgress interface {
	GetSnapshotBytes() uint64
	GetEntries() uint64
	GetRounds() uint64
}

// FormatCopyProgress returns the suffix for a state of PollUntilDone, or "" if nothing was copied.
func FormatCopyProgress(copies ...CopyProgress) string {
	var bytes, entries, rounds uint64
	for _, c := range copies {
		bytes += c.GetSnapshotBytes()
		entries += c.GetEntries()
		rounds += c.GetRounds()
	}

	if bytes == 0 && entries == 0 {
		return ""
	}
	return fmt.Sprintf("%s%.1f MiB of snapshots and %d log entries, in round %d",
		copyProgressPrefix, float64(bytes)/(1<<20), entries, rounds+1)
}

// PollUntilDone waits for a long-running cluster operation, such as a drain, by calling poll
// until poll returns done. It prints each new state to stderr, prefixed with label. It fails if the
// state does not change within --timeout.
func (o *Options) PollUntilDone(
	cmd *cobra.Command, label string, poll func(context.Context, *client.Client) (state string, done bool, err error),
) error {
	c, err := o.OpenClient(cmd.Context())
	if err != nil {
		return err
	}
	return errors.Join(o.pollProgress(cmd, c, label, poll), c.Close())
}

func (o *Options) pollProgress(
	cmd *cobra.Command,
	c *client.Client,
	label string,
	poll func(context.Context, *client.Client) (string, bool, error),
) error {
	last := ""
	changed, printed := time.Now(), time.Now()
	for {
		ctx, cancel := context.WithTimeout(cmd.Context(), o.Timeout)
		state, done, err := poll(ctx, c)
		cancel()
		if err != nil && last != "" {
			return stoppedWaitingError(label, err)
		}
		if err != nil {
			return err
		}

		if state != last {
			step, _, _ := strings.Cut(state, copyProgressPrefix)
			lastStep, _, _ := strings.Cut(last, copyProgressPrefix)
			last, changed = state, time.Now()
			if step != lastStep || changed.Sub(printed) >= copyProgressInterval {
				printed = changed
				fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", label, state)
			}
		}

		if done {
			return nil
		}
		if time.Since(changed) > o.Timeout {
			return fmt.Errorf("%s: no progress for %v (last status: %s); mrctl stopped waiting, but the operation "+
				"continues in the cluster. Rerun the command to keep watching", label, o.Timeout, last)
		}

		select {
		case <-cmd.Context().Done():
			return stoppedWaitingError(label, cmd.Context().Err())
		case <-time.After(progressPollInterval):
		}
	}
}

// stoppedWaitingError reports a failure to watch an operation that the cluster has accepted.
func stoppedWaitingError(label string, cause error) error {
	return fmt.Errorf("%s: the cluster has accepted the operation, but mrctl stopped waiting: %w", label, cause)
}
