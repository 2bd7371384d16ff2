package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

// exportSuffix ends the name of a compressed file in the format of `apidiff -w`: a line with the
// import path, and then the export data. That data includes every type that the package refers to.
const exportSuffix = ".export.gz"

func writeRelease(dir string, public []*packages.Package) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	for _, p := range public {
		var data bytes.Buffer
		w := gzip.NewWriter(&data)
		_, pathErr := fmt.Fprintln(w, p.PkgPath)
		if err := errors.Join(pathErr, gcexportdata.Write(w, p.Fset, p.Types), w.Close()); err != nil {
			return fmt.Errorf("encoding package %s: %w", p.PkgPath, err)
		}

		name := strings.ReplaceAll(strings.TrimPrefix(p.PkgPath, modulePrefix), "/", ".") + exportSuffix
		if err := os.WriteFile(filepath.Join(dir, name), data.Bytes(), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func readRelease(dir string) (released []*types.Package, err error) {
	files, err := filepath.Glob(filepath.Join(dir, "*"+exportSuffix))
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no export data", dir)
	}

	for _, file := range files {
		p, err := readPackage(file)
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", file, err)
		}
		released = append(released, p)
	}
	return released, nil
}

func readPackage(file string) (*types.Package, error) {
	compressed, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	plain, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}

	r := bufio.NewReader(plain)
	path, err := r.ReadString('\n')
	if err != nil {
		return nil, err
	}
	return gcexportdata.Read(r, token.NewFileSet(), map[string]*types.Package{}, strings.TrimSpace(path))
}
