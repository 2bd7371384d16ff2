package console

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/e2e/console/browser"
)

type fieldValues = map[string]string

// formCase describes how to use one form.
type formCase struct {
	form   string // the method and the path of its action
	page   string
	button string
	// invalid may also set hidden fields. invalidQuery replaces the query of a form without fields.
	invalid      fieldValues
	invalidQuery string
	valid        fieldValues
	resultText   string
	actedOnce    func() bool // nil for a form that changes nothing
}

// formScript defines functions for the form with the method and path args[0].
const formScript = `const nameOf = (f) => f.method.toUpperCase() + " " + new URL(f.action).pathname;
	const form = [...document.forms].find(f => nameOf(f) == args[0]);
	const button = form && [...form.querySelectorAll("button")].find(b => b.textContent.startsWith(args[1]));
	const field = (name) => form.querySelector("[name=" + name + "]");
	const body = () => String(new URLSearchParams(new FormData(form, button)));`

// crawlScript follows every kind of link, and returns the forms that it finds.
const crawlScript = `(async () => {
	const forms = new Set(), seen = new Set(), queue = [new URL("/", location)];
	for (const url of queue) {
		const kind = url.pathname + [...url.searchParams.keys()].sort() + url.searchParams.get("tab") + url.searchParams.get("name");
		if (url.origin != location.origin || seen.has(kind)) continue;
		seen.add(kind);
		const page = new DOMParser().parseFromString(await (await fetch(url)).text(), "text/html");
		for (const f of page.forms) forms.add(f.method.toUpperCase() + " " + new URL(f.getAttribute("action") ?? "", url).pathname);
		for (const a of page.querySelectorAll("a:not([download], .download)")) queue.push(new URL(a.getAttribute("href"), url));
	}
	return [...forms];
})()`

// TestEveryForm submits every form with invalid input, twice with valid input, and after Back.
func TestEveryForm(t *testing.T) {
	for name, display := range map[string]browser.Display{"phone": phone, "desktop": desktop} { // in any order
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, true)
			must(t, r.browser.EmulateDisplay(display))
			cases := r.formCases()

			logIn := formCase{
				form: "POST /log-in", page: "/log-in?next=/users", button: "Log in", resultText: "Create a user",
				invalid: fieldValues{"user": "root", "password": "wrong"},
				valid:   fieldValues{"user": "root", "password": rootPassword},
			}
			signOut := formCase{form: "POST /sign-out", page: "/", button: "Sign out", resultText: "signed out"}
			r.checkForm(logIn, display)
			r.checkFormsAreKnown(append(cases, logIn, signOut))
			for _, c := range append(cases, signOut) {
				r.checkForm(c, display)
			}

			for _, status := range []int{400, 401, 404, 409, 422} {
				r.ignoreHTTPErrors(status)
			}
			r.checkNoBrowserErrors()
		})
	}
}

// Behind a load balancer, the second request of a double click could reach another node.
func TestDoubleClickSendsOneRequest(t *testing.T) {
	r := newFixture(t, false)
	r.createTopic("orders", 1, 3)
	r.openPage(r.url(1, "/topic?name=orders"))
	r.eval(nil, `window.isSent = () => document.querySelector("#append form")
		.dispatchEvent(new SubmitEvent("submit", {bubbles: true, cancelable: true}))`)
	r.wantTrue(`isSent() && !isSent()`)
}

func (r *fixture) checkFormsAreKnown(cases []formCase) {
	var found []string
	r.openPage(r.url(1, "/"))
	r.eval(&found, crawlScript)
	if !slices.Contains(found, "POST /dead-records") {
		r.Errorf("the links lead to the forms %q, want also the one for dead records", found)
	}

	for _, form := range found {
		if !slices.ContainsFunc(cases, func(c formCase) bool { return c.form == form }) {
			r.Errorf("the form %s has no case in formCases", form)
		}
	}
}

func (r *fixture) evalInForm(result any, c formCase, script string, args ...any) {
	r.Helper()
	r.eval(result, formScript+script, append([]any{c.form, c.button}, args...)...)
}

// openForm fills in a form, and returns the values that the user can see in it.
func (r *fixture) openForm(c formCase, values fieldValues) (typed fieldValues) {
	r.Helper()
	r.openPage(r.url(1, c.page))
	r.evalInForm(&typed, c, `form.closest("details")?.setAttribute("open", "");
		const entries = Object.entries(args[2] ?? {});
		for (const [name, value] of entries) Object.assign(field(name), value == "on" ? {checked: true} : {value});
		Object.fromEntries(entries.filter(([name]) => !["hidden", "password", "checkbox"].includes(field(name).type)))`, values)
	return typed
}

func (r *fixture) submitForm(c formCase) {
	r.Helper()
	r.navigate(func() { r.evalInForm(nil, c, "button.click()") })
}

func (r *fixture) checkForm(c formCase, display browser.Display) {
	if c.invalid != nil || c.invalidQuery != "" {
		r.checkRefusal(c, display)
	}

	r.openForm(c, c.valid)
	var submitted string
	r.evalInForm(&submitted, c, `body()`)
	r.evalInForm(nil, c, `(form.method == "get" ? fetch(new URL(form.action).pathname + "?" + body()) :
		fetch(form.action, {method: "POST", body: new URLSearchParams(body()), redirect: "manual"})).then(() => 0)`)
	if !display.Mobile {
		// After a response with no-store, such as a refresh, Chromium reloads the page on Back instead of
		// keeping it. The two displays thus cover both behaviors.
		r.eval(nil, `fetch("/log-in").then(response => response.text())`)
	}
	r.submitForm(c)
	r.checkResult(c)

	// Back shows a fresh form or none. With its old ID, the form would report the old result without acting.
	// With its old input, it could act on rows that have changed.
	r.eval(nil, "window.isResultPage = true; history.back()")
	r.waitUntil(`!window.isResultPage && document.readyState == "complete"`)
	var state string
	r.evalInForm(&state, c, `!button ? "gone" : body() == args[2] ? "same" : hasInput(form) ? "restored" : "fresh"`,
		submitted)
	r.Log(c.form, "after Back:", state)

	switch {
	case (state == "same" || state == "restored") && c.actedOnce != nil:
		r.Errorf("%s: Back shows the form with the submitted input (%s), want a fresh form", c.form, state)
	case state == "same":
		r.submitForm(c)
		r.checkResult(c)
	}
}

func (r *fixture) checkResult(c formCase) {
	r.Helper()
	r.checkPage(http.StatusOK, c.resultText)
	if c.actedOnce == nil {
		return
	}

	r.waitForText("The form was submitted more than once.")
	if !c.actedOnce() {
		r.Errorf("%s did not take effect exactly once", c.form)
	}
}

func (r *fixture) checkRefusal(c formCase, display browser.Display) {
	typed := r.openForm(c, c.invalid)
	if c.invalidQuery != "" {
		r.evalInForm(nil, c, `form.action = new URL(form.action).pathname + args[2]`, c.invalidQuery)
	}
	r.submitForm(c)

	var got struct {
		HasMessage, Fits bool
		Values           fieldValues
	}
	r.evalInForm(&got, c, `({
		hasMessage: [...document.querySelectorAll("main :is([role=alert], #error, .none)")].some(e => e.checkVisibility()),
		fits: document.documentElement.scrollWidth <= args[3],
		values: Object.fromEntries(Object.keys(args[2]).map(name => [name, form && field(name)?.value])),
	})`, typed, display.Width)
	if !got.HasMessage || !got.Fits || !maps.Equal(got.Values, typed) {
		r.Errorf("%s with invalid input = %+v, want a message, no overflow and the input %v", c.form, got, typed)
	}

	if c.actedOnce != nil && c.actedOnce() {
		r.Errorf("%s took effect with invalid input", c.form)
	}

	name := strings.ReplaceAll(strings.ToLower(c.form), " /", "-")
	r.screenshot("refused-"+name+map[bool]string{true: "-phone"}[display.Mobile], display)
	must(r, r.browser.EmulateDisplay(display))
}
