package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// overlayFile takes the settings of the file of --config. unread says why there are none.
func (e effective) overlayFile(name string) (faults []string, unread string) {
	root, second, err := readYAML(name)
	if err != nil {
		return nil, fmt.Sprintf("--config %s: %v", name, err)
	}
	bad := func(line int, format string, args ...any) {
		faults = append(faults, fmt.Sprintf("%s:%d: ", name, line)+fmt.Sprintf(format, args...))
	}
	if second != nil {
		bad(second.Line, "a second YAML document begins here, and its settings would be ignored: remove this document separator")
	}
	switch {
	case root == nil:
		return faults, ""
	case root.Kind != yaml.MappingNode:
		bad(root.Line, "the configuration file must have one setting per line, such as rack: r1")
		return faults, ""
	}
	lines := map[string]int{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, n := root.Content[i], root.Content[i+1]
		if key.Kind != yaml.ScalarNode || !isSetting(key.Value) || key.Value == "config" {
			bad(key.Line, "unknown key %q%s", key.Value, nearKeys(key.Value))
			continue
		}
		if before, twice := lines[key.Value]; twice {
			bad(key.Line, "%s is already set on line %d", key.Value, before)
			continue
		}
		lines[key.Value] = key.Line
		text, fault := textOf(n, settingNamed(key.Value).list)
		if fault != "" {
			bad(key.Line, "%s: %s", key.Value, fault)
			continue
		}
		e[key.Value] = value{text, fmt.Sprintf("%s:%d", name, key.Line)}
	}
	return faults, ""
}

// readYAML returns what the first document of a file holds, nil when that is nothing, and the second document if there is one.
func readYAML(name string) (root, second *yaml.Node, err error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, nil, err
	}
	var documents [2]yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for i := 0; i < len(documents) && err == nil; i++ {
		err = decoder.Decode(&documents[i])
	}
	switch {
	case err == nil:
		second = &documents[1]
	case !errors.Is(err, io.EOF):
		return nil, nil, fmt.Errorf("%w%s", err, notYAML(data))
	}
	if len(documents[0].Content) > 0 {
		root = documents[0].Content[0]
	}
	return root, second, nil
}

// invisible are characters that editors and web pages leave in a file, and that YAML does not take for a space.
var invisible = []struct {
	at   *regexp.Regexp
	what string
}{
	{regexp.MustCompile(`(?m)^ *\t`), "the line begins with a tab: indent YAML with spaces"},
	{regexp.MustCompile("\u00a0"), "the line contains a no-break space, often copied from a web page: replace it with a normal space"},
	{regexp.MustCompile("(?m)^```"), "the line is a Markdown code fence, not YAML: remove it"},
}

// notYAML ends the complaint about a file with what is behind it, where that cannot be seen or guessed.
func notYAML(data []byte) string {
	if !utf8.Valid(data) {
		return ": the file is not UTF-8; save it with UTF-8 encoding"
	}
	for _, c := range invisible {
		if found := c.at.FindIndex(data); found != nil {
			return fmt.Sprintf(": line %d: %s", 1+bytes.Count(data[:found[0]], []byte("\n")), c.what)
		}
	}
	return ""
}
