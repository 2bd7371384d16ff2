package main

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const (
	userAndGroup = "65532:65532"
	nonRootID    = 65532
	// caBundlePath is the path at which Go looks for trusted CA certificates.
	caBundlePath = "etc/ssl/certs/ca-certificates.crt"
)

// buildLayer builds the layer with the binaries, the CA certificates, and a data directory owned by
// the image's user.
func (i imageBuilder) buildLayer(dir string) (v1.Layer, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range []string{"multiraftd", "mrctl"} {
		program, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		if err := i.addTarEntry(w, tar.Header{Name: name, Mode: 0o755}, program); err != nil {
			return nil, err
		}
	}

	err := errors.Join(i.addTarEntry(w,
		tar.Header{Name: "data/", Typeflag: tar.TypeDir, Mode: 0o755, Uid: nonRootID, Gid: nonRootID}, nil),
		i.addTarEntry(w, tar.Header{Name: caBundlePath, Mode: 0o644}, trustedCAsPEM()), w.Close())
	if err != nil {
		return nil, err
	}

	return tarball.LayerFromOpener(
		func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.Bytes())), nil },
		tarball.WithMediaType(types.OCILayer))
}

func (i imageBuilder) addTarEntry(w *tar.Writer, h tar.Header, content []byte) error {
	h.Size = int64(len(content))
	h.ModTime = i.timestamp
	h.Format = tar.FormatUSTAR
	if err := w.WriteHeader(&h); err != nil {
		return err
	}
	_, err := w.Write(content)
	return err
}

// trustedCAsPEM returns the CA certificates that browsers trust. They come from a bundle pinned in
// go.mod, so that the image is reproducible. CAs with constraints are omitted, because a PEM file
// cannot express constraints.
func trustedCAsPEM() []byte {
	var b bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			b.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}))
		}
	}
	return b.Bytes()
}

// tarDirectory writes dir to a tar file, sorted by name.
func (i imageBuilder) tarDirectory(dir, out string) error {
	file, err := os.Create(out)
	if err != nil {
		return err
	}

	w := tar.NewWriter(file)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}

		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}

		name, err := filepath.Rel(dir, path)
		return errors.Join(err, i.addTarEntry(w, tar.Header{Name: name, Mode: 0o644}, content))
	})
	return errors.Join(err, w.Close(), file.Close())
}
