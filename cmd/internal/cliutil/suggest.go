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
	suggestionsMax = 3 // most suggestions listed in one error
	// Words of up to shortWordLen letters match at an edit distance of 1 instead of 2, because at
	// distance 2 almost all short words are similar.
	shortWordLen = 4
)

// Meant returns a suffix for an error about the unknown word, such as ": did you mean a or b?". It
// returns "" if no word in among is similar.
func Meant(word string, among []string) string { return didYouMean(similarWords(word, among)) }

// similarWords returns the candidates in among that cobra would suggest for word, that are anagrams
// of word, or that contain word as a hyphen-separated part.
func similarWords(word string, among []string) []string {
	all := &cobra.Command{SuggestionsMinimumDistance: 2}
	if len(word) <= shortWordLen {
		all.SuggestionsMinimumDistance = 1
	}
	for _, w := range among {
		all.AddCommand(&cobra.Command{Use: w, Run: func(*cobra.Command, []string) {}})
	}
	like := all.SuggestionsFor(word)
	for _, w := range among {
		if slices.Contains(like, w) {
			continue
		}
		// Matches "from" for "form", and "client-port" for "port".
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

// didYouMean formats suggestions as a suffix for an error message. It returns "" if there are none.
func didYouMean(what []string) string {
	if len(what) == 0 {
		return ""
	}
	return ": did you mean " + joinWords(what[:min(len(what), suggestionsMax)], "or") + "?"
}

// joinWords formats a list such as "a, b and c", with last as the conjunction.
func joinWords(words []string, last string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	n := len(words) - 1
	return strings.Join(words[:n], ", ") + " " + last + " " + words[n]
}

// Flag adds suggestions to an "unknown flag" error. If the subcommand is unknown too, Flag reports
// that instead, because the flag may belong to the intended subcommand.
func Flag(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}
	if words := cmd.Flags().Args(); len(words) > 0 && cmd.HasSubCommands() && len(requiredArgNames(cmd)) == 0 {
		return unknownCommandError(cmd, words[0])
	}
	// A long flag with one dash, such as -from.
	if long := unknown.GetSpecifiedShortnames(); cmd.Flags().Lookup(long) != nil {
		return fmt.Errorf("%w%s", err, didYouMean([]string{"--" + long}))
	}
	var names, like []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	for _, name := range similarWords(unknown.GetSpecifiedName(), names) {
		like = append(like, "--"+name)
	}
	return fmt.Errorf("%w%s", err, didYouMean(like))
}

// unknownCommandError returns the error for an unknown subcommand of group. In order of preference,
// it suggests a subcommand of group that has name as an alias or in SuggestFor, a command elsewhere
// in the tree that matches name, or a subcommand with a similar spelling.
func unknownCommandError(group *cobra.Command, name string) error {
	var here, elsewhere, like []string
	walkCommands(group.Root(), func(c *cobra.Command) {
		switch {
		case matchesName(c, name) && c.Parent() == group:
			here = append(here, c.CommandPath())
		case matchesName(c, name):
			elsewhere = append(elsewhere, c.CommandPath())
		}
	})
	for _, n := range similarWords(name, subcommandNames(group)) {
		like = append(like, group.CommandPath()+" "+n)
	}
	for _, found := range [][]string{here, elsewhere, like} {
		if len(found) > 0 {
			return formatUnknownCommand(group, name, found)
		}
	}
	return formatUnknownCommand(group, name, nil)
}

func formatUnknownCommand(group *cobra.Command, name string, instead []string) error {
	return fmt.Errorf("unknown command %q for %q%s", name, group.CommandPath(), didYouMean(instead))
}

func subcommandNames(group *cobra.Command) (all []string) {
	for _, c := range group.Commands() {
		if c.IsAvailableCommand() {
			all = append(all, c.Name())
		}
	}
	return all
}

func matchesName(c *cobra.Command, name string) bool {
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
