package console

const tabStopsMax = 200

// tabTo presses Tab until the focus is on an element whose label starts with the given text.
func (r *fixture) tabTo(label string) {
	r.Helper()
	for range tabStopsMax {
		must(r, r.browser.PressKey("Tab", ""))
		var isThere bool
		r.eval(&isThere, `const e = document.activeElement;
			e !== document.body && (e.ariaLabel ?? (e.labels?.[0] ?? e).textContent).trim().startsWith(args[0])`, label)
		if isThere {
			return
		}
	}
	r.Fatalf("the Tab key does not reach %q", label)
}

// followByKeyboard activates a link or a button, and waits for the next page.
func (r *fixture) followByKeyboard(label string) {
	r.Helper()
	r.tabTo(label)
	r.navigate(func() { must(r, r.browser.PressKey("Enter", "\r")) })
}

// submitByKeyboard replaces the text of a field, and submits its form.
func (r *fixture) submitByKeyboard(label, text string) {
	r.Helper()
	r.tabTo(label)
	for _, character := range text {
		must(r, r.browser.PressKey(string(character), string(character)))
	}
	r.navigate(func() { must(r, r.browser.PressKey("Enter", "\r")) })
}
