package cliutil

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	requiredFlagAnnotation = "typed_required" // marks a flag as required; set by RequireFlags
	extraArgHintAnnotation = "typed_besides"  // holds the hint passed to SetUnexpectedArgHint
)

// RequireFlags marks flags as required. The validator returned by WithDetailedArgErrors reports an
// error if one of these flags is missing.
func RequireFlags(cmd *cobra.Command, flags ...string) {
	for _, name := range flags {
		f := cmd.Flags().Lookup(name)
		if f.Annotations == nil {
			f.Annotations = map[string][]string{}
		}
		f.Annotations[requiredFlagAnnotation] = []string{"true"}
	}
}

// SetUnexpectedArgHint sets a hint that is appended to the "unexpected argument" error of cmd. The
// hint tells the user how to pass the value instead, for example on stdin.
func SetUnexpectedArgHint(cmd *cobra.Command, hint string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[extraArgHintAnnotation] = hint
}

// WithDetailedArgErrors wraps a cobra argument validator to give better errors. A single error
// lists all missing arguments and all missing required flags. Arguments are named as in cmd.Use.
// The returned validator also expands ~ in arguments named DIR or FILE.
func WithDetailedArgErrors(validator cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		var err error
		if validator != nil {
			err = validator(cmd, args)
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
			if f.Annotations[requiredFlagAnnotation] != nil && !f.Changed {
				missing = append(missing, "--"+f.Name)
			}
		})

		switch {
		case len(missing) > 0:
			return fmt.Errorf("%s needs %s", cmd.CommandPath(), joinWithConjunction(missing, "and"))
		case err != nil && len(args) > len(names):
			return tooManyArgsError(cmd, names, args[len(names)])
		case err != nil:
			return err
		}

		return expandHomeInArgs(names, args)
	}
}

// expandHomeInArgs expands ~ in each argument whose placeholder in names is DIR or FILE. It
// modifies args in place, so that the command receives the expanded paths from cobra.
func expandHomeInArgs(names, args []string) error {
	for i, name := range names[:min(len(names), len(args))] {
		if name == "DIR" || name == "FILE" {
			if err := ExpandHomeInPaths(&args[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func tooManyArgsError(cmd *cobra.Command, argNames []string, firstExtraArg string) error {
	takes := "no arguments"
	if len(argNames) > 0 {
		takes = "only " + joinWithConjunction(argNames, "and")
	}

	hint := cmd.Annotations[extraArgHintAnnotation]
	if hint != "" {
		hint = "; " + hint
	}
	return fmt.Errorf("unexpected argument %q: %s takes %s%s", firstExtraArg, cmd.CommandPath(), takes, hint)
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
