package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// warnAboutMistakenArgs prints a warning for each argument that looks right but is probably not
// what the user meant. It does not reject the argument, because a consumer group, a key or a file
// may really have that name.
func warnAboutMistakenArgs(stderr io.Writer, args []string) {
	for i, arg := range args {
		// The command of "queue work" may be a shell, which expands its own variables.
		if arg == "--" && slices.Contains(args[:i], "queue") && slices.Contains(args[:i], "work") {
			return
		}

		// Any character is a plausible separator.
		if strings.HasPrefix(arg, "--key-separator") || i > 0 && args[i-1] == "--key-separator" {
			continue
		}

		if mistake := usertext.NameMistake(arg); mistake != "" {
			fmt.Fprintf(stderr, "mrctl: warning: argument %d %s\n", i+1, mistake)
		}
	}
}
