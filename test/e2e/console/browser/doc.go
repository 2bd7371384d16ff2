// Package browser drives a headless Chromium: it opens pages, presses keys, evaluates JavaScript
// and takes screenshots.
//
// It uses the DevTools protocol over two pipes, so it needs neither a WebDriver nor a port. It
// knows nothing about the pages under test.
package browser
