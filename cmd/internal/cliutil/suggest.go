package cliutil

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	suggestionsMax = 3 // maximum number of suggestions in one error
	// strictMatchWordLenMax is the length up to which a mistyped word gets only suggestions within
	// an edit distance of 1. Longer words allow a distance of 2, but at that distance almost any
	// two short words would match.
	strictMatchWordLenMax = 4
)

// FormatDidYouMean returns text such as ": did you mean a or b?", to append to an error about an
// unknown word. It returns "" if none of the candidates is similar to word.
func FormatDidYouMean(word string, candidates []string) string {
	return formatSuggestions(similarWords(word, candidates))
}

// similarWords returns the candidates that resemble word. A candidate qualifies if cobra would
// suggest it, if it is an anagram of word, or if word is one of its hyphen-separated parts.
func similarWords(word string, candidates []string) []string {
	all := &cobra.Command{SuggestionsMinimumDistance: 2}
	if len(word) <= strictMatchWordLenMax {
		all.SuggestionsMinimumDistance = 1
	}

	for _, w := range candidates {
		all.AddCommand(&cobra.Command{Use: w, Run: func(*cobra.Command, []string) {}})
	}

	like := all.SuggestionsFor(word)
	for _, w := range candidates {
		if slices.Contains(like, w) {
			continue
		}
		// Also suggest a candidate that is an anagram of the mistyped word ("from" for "form"), or
		// that contains the word between hyphens ("client-port" for "port").
		if sortedLetters(w) == sortedLetters(word) || slices.Contains(strings.Split(w, "-"), word) {
			like = append(like, w)
		}
	}

	return like
}

func sortedLetters(word string) string {
	l := []byte(word)
	slices.Sort(l)
	return string(l)
}

// formatSuggestions formats suggestions as a suffix for an error message. It returns "" if there
// are none.
func formatSuggestions(suggestions []string) string {
	if len(suggestions) == 0 {
		return ""
	}
	return ": did you mean " + joinWithConjunction(suggestions[:min(len(suggestions), suggestionsMax)], "or") + "?"
}

// joinWithConjunction formats words as a list such as "a, b and c".
func joinWithConjunction(words []string, conjunction string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	n := len(words) - 1
	return strings.Join(words[:n], ", ") + " " + conjunction + " " + words[n]
}

// ExplainFlagError adds suggestions to an "unknown flag" error. If the subcommand is mistyped too,
// it reports the unknown subcommand instead, because the flag may be valid for the subcommand that
// the user meant.
func ExplainFlagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}
	if words := cmd.Flags().Args(); len(words) > 0 && cmd.HasSubCommands() && len(requiredArgNames(cmd)) == 0 {
		return unknownCommandError(cmd, words[0])
	}

	// If the user typed a long flag with a single dash, such as -from, suggest two dashes.
	if long := unknown.GetSpecifiedShortnames(); cmd.Flags().Lookup(long) != nil {
		return fmt.Errorf("%w%s", err, formatSuggestions([]string{"--" + long}))
	}

	var names, like []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	for _, name := range similarWords(unknown.GetSpecifiedName(), names) {
		like = append(like, "--"+name)
	}
	return fmt.Errorf("%w%s", err, formatSuggestions(like))
}

// unknownCommandError returns the error for a mistyped subcommand name under parent. The error
// suggests commands from the first of these categories that has a match:
//
//   - subcommands of parent that list name as an alias or in cobra's SuggestFor
//   - commands elsewhere in the tree that match name
//   - subcommands of parent with a similar spelling
func unknownCommandError(parent *cobra.Command, name string) error {
	var here, elsewhere, like []string
	walkCommands(parent.Root(), func(c *cobra.Command) {
		switch {
		case matchesNameOrAlias(c, name) && c.Parent() == parent:
			here = append(here, c.CommandPath())
		case matchesNameOrAlias(c, name):
			elsewhere = append(elsewhere, c.CommandPath())
		}
	})

	for _, n := range similarWords(name, subcommandNames(parent)) {
		like = append(like, parent.CommandPath()+" "+n)
	}

	for _, found := range [][]string{here, elsewhere, like} {
		if len(found) > 0 {
			return formatUnknownCommand(parent, name, found)
		}
	}
	return formatUnknownCommand(parent, name, nil)
}

func formatUnknownCommand(parent *cobra.Command, name string, suggestions []string) error {
	return fmt.Errorf("unknown command %q for %q%s", name, parent.CommandPath(), formatSuggestions(suggestions))
}

func subcommandNames(parent *cobra.Command) (names []string) {
	for _, c := range parent.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	return names
}

func matchesNameOrAlias(c *cobra.Command, name string) bool {
	return c.Name() == name || c.HasAlias(name) || slices.Contains(c.SuggestFor, name)
}

func walkCommands(c *cobra.Command, f func(*cobra.Command)) {
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			f(sub)
			walkCommands(sub, f)
		}
	}
}
