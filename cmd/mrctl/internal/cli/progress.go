package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
)

// ProgressInterval is how often long work says how far it is.
const ProgressInterval = time.Second

// Repeat calls f in a goroutine, now and then. The function that it returns ends that.
func Repeat(interval time.Duration, f func()) (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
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
	return func() { close(done); <-ended }
}

// pollInterval is the pause between two looks at how far something is.
const pollInterval = 250 * time.Millisecond

// Follow asks how far something is until it is done, says so on stderr whenever that has changed, and gives up
// when nothing has changed for the time limit.
func (o *Options) Follow(cmd *cobra.Command, what string, ask func(context.Context, *client.Client) (state string, done bool, err error)) error {
	c, err := o.Open(cmd.Context())
	if err != nil {
		return err
	}
	return errors.Join(o.followWith(cmd, c, what, ask), c.Close())
}

func (o *Options) followWith(cmd *cobra.Command, c *client.Client, what string, ask func(context.Context, *client.Client) (string, bool, error)) error {
	last, changed := "", time.Now()
	for {
		ctx, cancel := context.WithTimeout(cmd.Context(), o.Timeout)
		state, done, err := ask(ctx, c)
		cancel()
		if err != nil {
			return err
		}
		if state != last {
			last, changed = state, time.Now()
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", what, state)
		}
		if done {
			return nil
		}
		if time.Since(changed) > o.Timeout {
			return fmt.Errorf("%s: no progress for %v (last status: %s); mrctl stopped waiting, but the operation continues in the cluster. Rerun the command to keep watching", what, o.Timeout, last)
		}
		select {
		case <-cmd.Context().Done():
			return cmd.Context().Err()
		case <-time.After(pollInterval):
		}
	}
}
