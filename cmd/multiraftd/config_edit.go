package main

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/node"
)

// configFileLines holds the lines of a configuration file. Settings are edited in place to preserve
// the user's comments and ordering.
type configFileLines []string

func readConfigFileLines(name string) (configFileLines, error) {
	text, err := usertext.ReadFile(name)
	return strings.Split(strings.TrimSuffix(string(text), "\n"), "\n"), err
}

const commentPrefix = "# "

// findSettingLine returns the index of the line that sets key. If there is none, it returns the
// index of a commented-out line for key, or -1.
func (f configFileLines) findSettingLine(key string) int {
	for _, begin := range []string{key + ":", commentPrefix + key + ":"} {
		if i := slices.IndexFunc(f, func(l string) bool { return strings.HasPrefix(l, begin) }); i >= 0 {
			return i
		}
	}
	return -1
}

// commentOut comments out a setting, including the continuation lines of its value.
func (f configFileLines) commentOut(key string) {
	i := f.findSettingLine(key)
	if i < 0 || strings.HasPrefix(f[i], commentPrefix) {
		return
	}
	f[i] = commentPrefix + f[i]
	for i++; i < len(f) && strings.IndexAny(f[i], " \t-") == 0; i++ {
		f[i] = commentPrefix + f[i]
	}
}

// setKey assigns a value to key. It replaces the key's line if there is one, and otherwise appends
// a line.
func (f *configFileLines) setKey(key, value string) error {
	written, err := yaml.Marshal(map[string]string{key: value})
	if err != nil {
		return err
	}

	f.commentOut(key)
	line := strings.TrimSuffix(string(written), "\n")
	if i := f.findSettingLine(key); i >= 0 {
		(*f)[i] = line
		return nil
	}

	*f = append(*f, line)
	return nil
}

// save atomically replaces the named file, keeping its owner and mode. It leaves the file unchanged
// if the new configuration is invalid.
func (f configFileLines) save(name string) error {
	before, err := os.Stat(name)
	if err != nil {
		return err
	}

	draft := name + ".new"
	if err := os.WriteFile(draft, []byte(strings.Join(f, "\n")+"\n"), before.Mode()); err != nil {
		return err
	}

	// WriteFile has applied the umask to the mode.
	err = errors.Join(checkConfigFile(draft), copyFileOwner(name, draft), os.Chmod(draft, before.Mode()))
	if err == nil {
		err = os.Rename(draft, name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(draft))
	}
	return nil
}

// checkConfigFile validates a configuration file on its own, ignoring the environment and flags.
func checkConfigFile(name string) error {
	e, err := loadFileSettings(name)
	if err != nil {
		return err
	}
	if _, _, problems := buildConfig(e, io.Discard); len(problems) > 0 {
		return &node.UsageError{Faults: problems}
	}
	return nil
}

// loadFileSettings returns the defaults overlaid with the named file, ignoring the environment and
// flags.
func loadFileSettings(name string) (mergedSettings, error) {
	e := defaultSettings()
	problems, fileErr := e.applyConfigFile(name)
	if fileErr != "" {
		problems = append(problems, fileErr)
	}

	problems = append(problems, e.expandPaths()...)
	if len(problems) > 0 {
		return nil, &node.UsageError{Faults: problems}
	}
	return e, nil
}
