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

// overlayFile applies the settings in the named configuration file. If the file cannot be read or
// parsed, the result fileErr holds the error message.
func (e mergedSettings) overlayFile(name string) (faults []string, fileErr string) {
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
			bad(key.Line, "unknown key %q%s", key.Value, suggestKeys(key.Value))
			continue
		}
		if before, twice := lines[key.Value]; twice {
			bad(key.Line, "%s is already set on line %d", key.Value, before)
			continue
		}
		lines[key.Value] = key.Line
		text, fault := yamlText(n, findSetting(key.Value).isList)
		if fault != "" {
			bad(key.Line, "%s: %s", key.Value, fault)
			continue
		}
		e[key.Value] = settingValue{text, fmt.Sprintf("%s:%d", name, key.Line)}
	}
	return faults, ""
}

// readYAML returns the root of the file's first YAML document, or nil if it is empty. second is the
// second document, if any.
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
		return nil, nil, fmt.Errorf("%w%s", err, yamlErrorHint(data))
	}
	if len(documents[0].Content) > 0 {
		root = documents[0].Content[0]
	}
	return root, second, nil
}

// yamlPitfalls matches characters that editors or copy and paste leave in a file and that make it
// invalid YAML.
var yamlPitfalls = []struct {
	at   *regexp.Regexp
	what string
}{
	{regexp.MustCompile(`(?m)^ *\t`), "the line begins with a tab: indent YAML with spaces"},
	{regexp.MustCompile("\u00a0"), "the line contains a no-break space, often copied from a web page: replace it with a normal space"},
	{regexp.MustCompile("(?m)^```"), "the line is a Markdown code fence, not YAML: remove it"},
}

// yamlErrorHint returns a suffix for a YAML parse error that names a hard-to-see cause, or "" if it
// finds none.
func yamlErrorHint(data []byte) string {
	if !utf8.Valid(data) {
		return ": the file is not UTF-8; save it with UTF-8 encoding"
	}
	for _, c := range yamlPitfalls {
		if found := c.at.FindIndex(data); found != nil {
			return fmt.Sprintf(": line %d: %s", 1+bytes.Count(data[:found[0]], []byte("\n")), c.what)
		}
	}
	return ""
}
