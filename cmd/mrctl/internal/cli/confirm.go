package cli

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// ConfirmOnTerminal asks a yes-or-no question, and reports whether the command may continue. It
// returns true without asking if mrctl is not interactive or prints JSON, as in a script.
func (o *Options) ConfirmOnTerminal(cmd *cobra.Command, question string) (bool, error) {
	if !o.Interactive || o.OutputFormat == "json" {
		return true, nil
	}

	fmt.Fprintf(o.Stderr, "%s [y/N] ", question)
	input := bufio.NewScanner(cmd.InOrStdin())
	scanned := make(chan bool, 1)
	go func() { scanned <- input.Scan() }()

	select {
	case <-scanned:
		reply := strings.ToLower(strings.TrimSpace(input.Text()))
		return reply == "y" || reply == "yes", input.Err()
	case <-cmd.Context().Done(): // the goroutine stays blocked, but the process is about to exit
		return false, cmd.Context().Err()
	}
}
