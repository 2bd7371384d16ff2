package cliutil

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	requiredAnnotation     = "typed_required" // marks the flags passed to RequireFlags
	extraArgHintAnnotation = "typed_besides"  // holds the hint passed to SetExtraArgHint
)

// RequireFlags marks flags as required. The validator returned by WrapArgsValidator reports an
// error if one of these flags is missing.
func RequireFlags(cmd *cobra.Command, flags ...string) {
	for _, name := range flags {
		f := cmd.Flags().Lookup(name)
		if f.Annotations == nil {
			f.Annotations = map[string][]string{}
		}
		f.Annotations[requiredAnnotation] = []string{"true"}
	}
}

// SetExtraArgHint sets a hint that is appended to the "unexpected argument" error of cmd. The hint
// tells the user how to pass the value instead, for example on stdin.
func SetExtraArgHint(cmd *cobra.Command, where string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[extraArgHintAnnotation] = where
}

// WrapArgsValidator wraps a cobra argument validator to give better errors. One error lists every
// missing argument, by its name in cmd.Use, and every missing required flag. The returned validator
// also expands ~ in arguments named DIR or FILE.
func WrapArgsValidator(rule cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		var err error
		if rule != nil {
			err = rule(cmd, args)
		}
		names := requiredArgNames(cmd)
		if err != nil && len(names) == 0 && cmd.HasSubCommands() {
			return unknownCommandError(cmd, args[0])
		}
		var missing []string
		if err != nil {
			missing = append(missing, names[min(len(args), len(names)):]...)
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Annotations[requiredAnnotation] != nil && !f.Changed {
				missing = append(missing, "--"+f.Name)
			}
		})
		switch {
		case len(missing) > 0:
			return fmt.Errorf("%s needs %s", cmd.CommandPath(), joinWords(missing, "and"))
		case err != nil && len(args) > len(names):
			return tooManyArgsError(cmd, names, args[len(names)])
		case err != nil:
			return err
		}
		return expandPathArgs(names, args)
	}
}

// expandPathArgs expands ~ in the DIR and FILE arguments. It modifies args in place, because cobra
// passes the same slice to the command.
func expandPathArgs(names, args []string) error {
	for i, name := range names[:min(len(names), len(args))] {
		if name == "DIR" || name == "FILE" {
			if err := ExpandHomeAll(&args[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func tooManyArgsError(cmd *cobra.Command, names []string, first string) error {
	takes := "no arguments"
	if len(names) > 0 {
		takes = "only " + joinWords(names, "and")
	}
	where := cmd.Annotations[extraArgHintAnnotation]
	if where != "" {
		where = "; " + where
	}
	return fmt.Errorf("unexpected argument %q: %s takes %s%s", first, cmd.CommandPath(), takes, where)
}

// requiredArgNames returns the argument names in cmd.Use, up to the first flag or optional
// argument.
func requiredArgNames(cmd *cobra.Command) (names []string) {
	for _, word := range strings.Fields(cmd.Use)[1:] {
		if word[0] == '-' || word[0] == '[' {
			break
		}
		names = append(names, strings.TrimSuffix(word, "..."))
	}
	return names
}
