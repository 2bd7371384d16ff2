package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"sigs.k8s.io/yaml"
)

// manualBlock is a code block of docs/kubernetes.md.
type manualBlock struct {
	heading  string
	language string // "yaml" for values, or "sh" for commands
	text     string
	used     atomic.Bool
}

// manualPattern matches a heading or a code block, which may be indented in a list.
var manualPattern = regexp.MustCompile("(?ms)^##+ ([^\n]+)$|^( *)```([^\n]*)\n(.*?)^ *```$")

var manualBlocks = sync.OnceValues(func() (blocks []*manualBlock, err error) {
	page, err := os.ReadFile(filepath.Join(suite.root, "docs/kubernetes.md"))
	if err != nil {
		return nil, err
	}

	var heading string
	for _, match := range manualPattern.FindAllStringSubmatch(string(page), -1) {
		if match[1] != "" {
			heading = match[1]
			continue
		}

		text := strings.ReplaceAll("\n"+match[4], "\n"+match[2], "\n")
		blocks = append(blocks, &manualBlock{heading: heading, language: match[3], text: strings.TrimSpace(text)})
	}
	return blocks, nil
})

// checkManualWasRun returns an error if no scenario has used one of the page's code blocks.
func checkManualWasRun() error {
	blocks, err := manualBlocks()
	if err != nil {
		return err
	}

	for _, b := range blocks {
		if !b.used.Load() {
			return fmt.Errorf("no scenario runs this block of %q in docs/kubernetes.md:\n%s", b.heading, b.text)
		}
	}
	return nil
}

// reader follows docs/kubernetes.md as a user would. It runs the commands unchanged, in a directory
// that has values.yaml and the repository's deploy directory.
type reader struct {
	*Cluster
	values map[string]any
}

// startReader starts a scenario whose values.yaml holds the image of the page's first example.
func startReader(t *testing.T, machines int) *reader {
	t.Helper()

	r := &reader{Cluster: Start(t, machines), values: map[string]any{}}
	r.check(os.Symlink(filepath.Join(suite.root, "deploy"), filepath.Join(r.scratchDir(), "deploy")))
	r.do(r.section("Installing")[0])
	return r
}

// section returns the code blocks under a heading.
func (r *reader) section(heading string) (blocks []*manualBlock) {
	r.t.Helper()

	all, err := manualBlocks()
	r.check(err)
	for _, b := range all {
		if b.heading == heading {
			blocks = append(blocks, b)
		}
	}

	if len(blocks) == 0 {
		r.t.Fatalf("docs/kubernetes.md has no code under the heading %q", heading)
	}
	return blocks
}

// follow does all blocks under a heading, and returns the commands' standard output.
func (r *reader) follow(heading string) string {
	r.t.Helper()
	return r.do(r.section(heading)...)
}

// do adds each YAML block to values.yaml and runs each other block. It returns the commands'
// standard output.
func (r *reader) do(blocks ...*manualBlock) string {
	r.t.Helper()

	var outputs []string
	for _, b := range blocks {
		if b.language == "yaml" {
			b.used.Store(true)
			r.set(b.text)
			continue
		}
		outputs = append(outputs, r.Run(b.commandLine()))
	}
	return strings.Join(outputs, "\n")
}

// commandLine returns the line that runs the block, and counts the block as used.
func (b *manualBlock) commandLine() string {
	b.used.Store(true)
	return "cd $SCRATCH; " + b.text
}

// set merges values into values.yaml. A list replaces the existing list, and null removes a key.
func (r *reader) set(values string) {
	r.t.Helper()

	var added map[string]any
	r.check(yaml.UnmarshalStrict([]byte(values), &added))
	mergeValues(r.values, added)

	text, err := yaml.Marshal(r.values)
	r.check(err)
	r.WriteFile("values.yaml", string(text))
}

func mergeValues(into, from map[string]any) {
	for key, value := range from {
		existing, existingIsMap := into[key].(map[string]any)
		added, addedIsMap := value.(map[string]any)
		switch {
		case value == nil:
			delete(into, key)
		case existingIsMap && addedIsMap:
			mergeValues(existing, added)
		default:
			into[key] = value
		}
	}
}

// upgradeWithValues installs or upgrades the release with a reader's values.yaml.
const upgradeWithValues = "helm upgrade --install multiraftd $CHART --values $SCRATCH/values.yaml" +
	" --wait --wait-for-jobs"

// mustFail runs a command line that must fail and print each of the texts.
func (c *Cluster) mustFail(line string, texts ...string) {
	c.t.Helper()

	result := c.Try(line)
	if result.Code == 0 {
		c.t.Fatalf("%s succeeded, want a failure:\n%s", line, result.Output)
	}
	c.mustContain(result.Output, texts...)
}

func (c *Cluster) mustContain(output string, texts ...string) {
	c.t.Helper()

	for _, text := range texts {
		if !strings.Contains(output, text) {
			c.t.Fatalf("the output lacks %q:\n%s", text, output)
		}
	}
}

// unchanged runs a command line now. The returned function checks that it still has the same output.
func (c *Cluster) unchanged(line string) (check func()) {
	c.t.Helper()

	before := c.Run(line)
	return func() {
		c.t.Helper()
		if after := c.Run(line); after != before {
			c.t.Fatalf("%s printed\n%s\nwant the same output as before:\n%s", line, after, before)
		}
	}
}

// listPodIDs prints text that changes when a node's pod is replaced or its container restarts.
const listPodIDs = `kubectl get pod --selector app.kubernetes.io/name=multiraftd -o jsonpath='` +
	`{range .items[*]}{.metadata.name} {.metadata.uid} {.status.containerStatuses[0].restartCount}{"\n"}{end}'`
