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
	nearMax = 3 // words that are offered for one
	// shortWord is up to how many letters a word may differ in one only: of two, a short word is any other.
	shortWord = 4
)

// Meant ends a complaint about a word with those that it may have been meant to be: ": did you mean a or b?", or nothing.
func Meant(word string, among []string) string { return meant(near(word, among)) }

// near returns the words that are like one, as cobra finds them among commands, or have the same letters, or it as a part.
func near(word string, among []string) []string {
	all := &cobra.Command{SuggestionsMinimumDistance: 2}
	if len(word) <= shortWord {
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
		if letters(w) == letters(word) || slices.Contains(strings.Split(w, "-"), word) { // --form, --port
			like = append(like, w)
		}
	}
	return like
}

func letters(word string) string {
	l := []byte(word)
	slices.Sort(l)
	return string(l)
}

// meant ends a message with what may have been meant.
func meant(what []string) string {
	if len(what) == 0 {
		return ""
	}
	return ": did you mean " + listed(what[:min(len(what), nearMax)], "or") + "?"
}

// listed writes "a, b and c".
func listed(words []string, last string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	n := len(words) - 1
	return strings.Join(words[:n], ", ") + " " + last + " " + words[n]
}

// Flag adds to an error of parsing a command's flags which one may have been meant. When the command is unknown, that is
// what is wrong: flags belong to commands.
func Flag(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}
	if words := cmd.Flags().Args(); len(words) > 0 && cmd.HasSubCommands() && len(argsOf(cmd)) == 0 {
		return command(cmd, words[0])
	}
	if long := unknown.GetSpecifiedShortnames(); cmd.Flags().Lookup(long) != nil { // -from
		return fmt.Errorf("%w%s", err, meant([]string{"--" + long}))
	}
	var names, like []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	for _, name := range near(unknown.GetSpecifiedName(), names) {
		like = append(like, "--"+name)
	}
	return fmt.Errorf("%w%s", err, meant(like))
}

// command says that a group has no command of a name, and which one may have been meant: one of the group's that is known
// for the name, else one that has it elsewhere, else one of the group's that is like it.
func command(group *cobra.Command, name string) error {
	var here, elsewhere, like []string
	visit(group.Root(), func(c *cobra.Command) {
		switch {
		case known(c, name) && c.Parent() == group:
			here = append(here, c.CommandPath())
		case known(c, name):
			elsewhere = append(elsewhere, c.CommandPath())
		}
	})
	for _, n := range near(name, names(group)) {
		like = append(like, group.CommandPath()+" "+n)
	}
	for _, found := range [][]string{here, elsewhere, like} {
		if len(found) > 0 {
			return unknown(group, name, found)
		}
	}
	return unknown(group, name, nil)
}

func unknown(group *cobra.Command, name string, instead []string) error {
	return fmt.Errorf("unknown command %q for %q%s", name, group.CommandPath(), meant(instead))
}

func names(group *cobra.Command) (all []string) {
	for _, c := range group.Commands() {
		if c.IsAvailableCommand() {
			all = append(all, c.Name())
		}
	}
	return all
}

func known(c *cobra.Command, name string) bool {
	return c.Name() == name || c.HasAlias(name) || slices.Contains(c.SuggestFor, name)
}

func visit(c *cobra.Command, f func(*cobra.Command)) {
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			f(sub)
			visit(sub, f)
		}
	}
}
