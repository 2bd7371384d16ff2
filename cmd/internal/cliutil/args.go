package cliutil

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	required = "typed_required" // annotation of flags
	besides  = "typed_besides"  // annotation of commands
)

// Require makes flags obligatory: Args misses them.
func Require(cmd *cobra.Command, flags ...string) {
	for _, name := range flags {
		f := cmd.Flags().Lookup(name)
		if f.Annotations == nil {
			f.Annotations = map[string][]string{}
		}
		f.Annotations[required] = []string{"true"}
	}
}

// Besides has the complaint about an argument too many end with where else such a thing goes.
func Besides(cmd *cobra.Command, where string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[besides] = where
}

// Args is a rule for arguments, one of cobra's, that says what is wrong by the names that cmd.Use gives them: all that is
// missing at once, with the flags of Require. What Use calls DIR or FILE is read as Path does.
func Args(rule cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		var err error
		if rule != nil {
			err = rule(cmd, args)
		}
		names := argsOf(cmd)
		if err != nil && len(names) == 0 && cmd.HasSubCommands() {
			return command(cmd, args[0])
		}
		var missing []string
		if err != nil {
			missing = append(missing, names[min(len(args), len(names)):]...)
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Annotations[required] != nil && !f.Changed {
				missing = append(missing, "--"+f.Name)
			}
		})
		switch {
		case len(missing) > 0:
			return fmt.Errorf("%s needs %s", cmd.CommandPath(), listed(missing, "and"))
		case err != nil && len(args) > len(names):
			return tooMany(cmd, names, args[len(names)])
		case err != nil:
			return err
		}
		return readPaths(names, args)
	}
}

// readPaths reads paths in place: the command gets the same slice.
func readPaths(names, args []string) error {
	for i, name := range names[:min(len(names), len(args))] {
		if name == "DIR" || name == "FILE" {
			if err := Paths(&args[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func tooMany(cmd *cobra.Command, names []string, first string) error {
	takes := "no arguments"
	if len(names) > 0 {
		takes = "only " + listed(names, "and")
	}
	where := cmd.Annotations[besides]
	if where != "" {
		where = "; " + where
	}
	return fmt.Errorf("unexpected argument %q: %s takes %s%s", first, cmd.CommandPath(), takes, where)
}

// argsOf are the arguments that a command's usage names before flags and what is optional.
func argsOf(cmd *cobra.Command) (names []string) {
	for _, word := range strings.Fields(cmd.Use)[1:] {
		if word[0] == '-' || word[0] == '[' {
			break
		}
		names = append(names, strings.TrimSuffix(word, "..."))
	}
	return names
}
