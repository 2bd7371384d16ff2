package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/formats/bounded"
)

const (
	indentedSchemaBytesMax = 128 << 10 // indentation can multiply the size by 100
	schemaLinesMax         = 10_000
)

// subjectPage is the template data of the page for one version of a subject.
type subjectPage struct {
	*registry.Version
	Versions    pagedList[int] // newest first
	Source      string
	Base        int // the version that Diff starts from, or 0
	Diff        []diffLine
	IsTruncated bool
	// BaseInput and VersionInput fill the form that compares two versions.
	BaseInput, VersionInput string
}

func (c *Console) serveSubjects(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	subjects, err := c.cfg.Schemas.Subjects(v.ctx)
	if err != nil {
		return nil, err
	}

	list := searchAndPaginate(subjects, r, func(subject string) string { return subject })
	return &pageToRender{templateName: "schemas", title: "Schemas", templateData: list}, nil
}

func (c *Console) serveSubject(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	done, err := c.acquireReadSlot(v.ctx)
	if err != nil {
		return nil, err
	}
	defer done()

	page, err := c.compareVersions(r, v)
	if err != nil && r.FormValue("base")+r.FormValue("version") != "" {
		// Show the form again, on the page of the latest version. If that fails too, err has the cause.
		latest := r.Clone(r.Context())
		latest.Form = url.Values{"name": {r.FormValue("name")}}
		if page, latestErr := c.compareVersions(latest, v); latestErr == nil {
			page.BaseInput, page.VersionInput = r.FormValue("base"), r.FormValue("version")
			return page.toPage().withRefusal(err), nil
		}
	}
	if err != nil {
		return nil, err
	}
	return page.toPage(), nil
}

func (p *subjectPage) toPage() *pageToRender {
	return &pageToRender{templateName: "subject", title: p.Subject, templateData: p}
}

func (c *Console) compareVersions(r *http.Request, v *visitor) (*subjectPage, error) {
	shown, err := c.requestedVersion(r, "version", registry.Latest)
	if err != nil {
		return nil, err
	}

	numbers, err := c.cfg.Schemas.Versions(v.ctx, shown.Subject)
	if registry.CodeOf(err) == registry.Forbidden { // the version is readable only as a reference
		numbers = []int{shown.Number}
	} else if err != nil {
		return nil, err
	}

	previous := shown.Number
	if i := slices.Index(numbers, shown.Number); i > 0 {
		previous = numbers[i-1]
	}

	base, err := c.requestedVersion(r, "base", previous)
	if err != nil {
		return nil, err
	}

	slices.Reverse(numbers)
	page := &subjectPage{Version: shown, Versions: paginate(numbers, r, len(numbers))}
	page.BaseInput, page.VersionInput = strconv.Itoa(base.Number), strconv.Itoa(shown.Number)
	lines := page.splitLines(shown.Text)
	page.Source = strings.Join(lines, "\n")

	if base.Number != shown.Number {
		page.Base = base.Number
		page.Diff = diffLines(withReferences(base, page.splitLines(base.Text)), withReferences(shown, lines))
	}
	return page, nil
}

func (c *Console) requestedVersion(r *http.Request, field string, fallback int) (_ *registry.Version, err error) {
	var number int64
	if r.FormValue(field) != "" {
		number, err = parseFormInt(r, field, 1, math.MaxInt32)
	}
	if err := cmp.Or(err, registry.ValidateSubject(r.FormValue("name"))); err != nil {
		return nil, err
	}
	return c.cfg.Schemas.Version(r.Context(), r.FormValue("name"), cmp.Or(int(number), fallback))
}

// splitLines indents JSON first, because most clients register a schema as one line.
func (p *subjectPage) splitLines(text string) []string {
	var indented bytes.Buffer
	mayIndent := len(text) <= indentedSchemaBytesMax && bounded.CheckJSONNesting(text) == nil
	if mayIndent && json.Indent(&indented, []byte(text), "", "  ") == nil {
		text = indented.String()
	}

	lines := strings.SplitN(strings.TrimSpace(strings.ReplaceAll(text, "\r\n", "\n")), "\n", schemaLinesMax+1)
	p.IsTruncated = p.IsTruncated || len(lines) > schemaLinesMax
	return lines[:min(len(lines), schemaLinesMax)]
}

// withReferences puts the references before the text, because two versions can differ only in them.
func withReferences(v *registry.Version, text []string) (lines []string) {
	for _, ref := range v.References {
		lines = append(lines, fmt.Sprintf("reference %q: subject %q, version %d", ref.Name, ref.Subject, ref.Version))
	}
	return append(lines, text...)
}
