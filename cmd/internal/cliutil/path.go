package cliutil

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
)

// Path reads a path as a shell does, which leaves a ~ behind --data-dir= alone and never sees the one in a file of
// settings: ~ at the beginning is the home directory, ~NAME that of a user. What is no user's stays as it is, and so does
// the path when something here has that very name: earlier builds made such directories, and nodes have their data in them.
func Path(p string) (string, error) {
	if !strings.HasPrefix(p, "~") {
		return p, nil
	}
	first, rest := p, ""
	if i := strings.IndexFunc(p, func(r rune) bool { return r < 128 && os.IsPathSeparator(uint8(r)) }); i > 0 {
		first, rest = p[:i], p[i:]
	}
	if _, err := os.Lstat(first); err == nil {
		return p, nil
	}
	home, err := homeOf(first[1:])
	if err != nil || home == "" {
		return p, err
	}
	return filepath.Join(home, rest), nil
}

// homeOf returns the home directory of a user, "" = of who runs this; nothing when there is no such user.
func homeOf(name string) (string, error) {
	if name == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("cannot expand ~ to the home directory: %w; use an absolute path", err)
		}
		return home, nil
	}
	u, err := user.Lookup(name)
	if err != nil {
		return "", nil // as a shell has it: a name like any other
	}
	return u.HomeDir, nil
}

// Paths is Path in place, for all that are given.
func Paths(all ...*string) error {
	for _, p := range all {
		path, err := Path(*p)
		if err != nil {
			return fmt.Errorf("%s: %w", *p, err)
		}
		*p = path
	}
	return nil
}
