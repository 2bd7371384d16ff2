package layers

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A file that reads the disk must use the decoder in usertext, unless it is listed here.
var readersWithoutDecoder = []string{
	// These files are binary, or a program writes them.
	"client/backup/", "cmd/mrctl/internal/kubernetes/api.go", "cmd/mrctl/internal/mirror/resync_files.go",
	"cmd/mrctl/internal/savedlogin/", "cmd/multiraftd/healthcheck.go", "node/datadir/", "node/internal/hostcheck/",
	// These readers do not interpret the content.
	"cmd/internal/cliutil/node_tls.go", "cmd/mrctl/internal/cli/saved_login.go",
	// These readers pass the content to a parser that decodes it.
	"cmd/mrctl/internal/apply/file.go", "cmd/multiraftd/config_file.go", "cmd/multiraftd/config_oauth.go",
	"mirror/source/load.go",
}

func TestTextFilesAreDecoded(t *testing.T) {
	reads := regexp.MustCompile(`\bos\.(ReadFile|Open)\(|tls\.LoadX509KeyPair\(`)
	decodes := regexp.MustCompile(`\busertext\.(Decode|NewReader)`)
	root := os.DirFS("../..")

	for _, dir := range splitWords("client cmd internal mirror node registry router transport") {
		err := fs.WalkDir(root, dir, func(name string, _ fs.DirEntry, err error) error {
			isExempt := slices.ContainsFunc(readersWithoutDecoder, func(prefix string) bool {
				return strings.HasPrefix(name, prefix)
			})
			if err != nil || isExempt || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") ||
				path.Dir(name) == "internal/usertext" {
				return err
			}

			source, err := fs.ReadFile(root, name)
			if reads.Match(source) && !decodes.Match(source) {
				t.Errorf("%s reads a file without decoding it; use usertext.ReadFile, or list it as exempt", name)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
