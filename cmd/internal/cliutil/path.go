package cliutil

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
)

// ExpandHome expands a leading ~ or ~NAME to a home directory. A shell does not expand ~ after
// "--data-dir=" or in a configuration file.
//
// The path is returned unchanged in two cases:
//
//   - NAME is not a user.
//   - The working directory has an entry literally named ~ or ~NAME. Earlier releases created such
//     directories, and nodes may have data in them.
func ExpandHome(p string) (string, error) {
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

	home, err := lookUpHomeDir(first[1:])
	if err != nil || home == "" {
		return p, err
	}
	return filepath.Join(home, rest), nil
}

// lookUpHomeDir returns the home directory of the named user, or of the current user if name is
// empty. It returns "" if the user does not exist.
func lookUpHomeDir(name string) (string, error) {
	if name == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("cannot expand ~ to the home directory: %w; use an absolute path", err)
		}
		return home, nil
	}

	u, err := user.Lookup(name)
	if err != nil {
		return "", nil // like a shell, treat ~NAME as a literal file name
	}
	return u.HomeDir, nil
}

// ExpandHomeInPaths applies ExpandHome to each path in place.
func ExpandHomeInPaths(paths ...*string) error {
	for _, p := range paths {
		path, err := ExpandHome(*p)
		if err != nil {
			return fmt.Errorf("%s: %w", *p, err)
		}
		*p = path
	}
	return nil
}
