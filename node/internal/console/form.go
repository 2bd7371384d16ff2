package console

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// formPage is the template data of a page with a form for one action, such as adding partitions.
type formPage struct {
	Title   string   // page title, and by default the label of the submit button
	Subject string   // name of the topic, user or other object that the form changes
	Summary string   // the effect of the action, shown prominently
	Text    []string // paragraphs that explain the action
	Fields  []formField
	// ConfirmName is set for a destructive action. The user must type this name to confirm the
	// action.
	ConfirmName string
	// Username is set on a form that changes a password. It lets the browser's password manager
	// identify the account.
	Username string
	// SubmitLabel, if set, replaces Title as the label of the submit button.
	SubmitLabel string
	// ResetLabel, if set, adds a second submit button with this label. That button sends the form
	// field "reset".
	ResetLabel string
	// SubmitURL is where the form is posted, by default the URL of the form's page. CancelURL is
	// the target of the cancel link.
	SubmitURL, CancelURL string
	IsQuery              bool   // the form changes nothing, and is sent with GET
	TypedConfirmation    string // from a refused submission
}

type formField struct {
	Name, Label, Value, Hint string
	Placeholder              string
	Type                     string            // type of the input element, or "textarea"; empty means text
	Rows                     int               // height of a text area; 0 means large
	Options                  []string          // if set, the field is a drop-down list
	OptionLabels             map[string]string // for the options that are not shown as their value
	Required                 bool
}

// showForm returns the handler of a page that consists of one form.
func showForm(newForm func(*http.Request, *visitor) (*formPage, error)) pageFunc {
	return func(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
		f, err := newForm(r, v)
		if err != nil {
			return nil, err
		}

		if r.Method == http.MethodPost {
			f.keepInput(r)
		}
		return f.toPage(r), nil
	}
}

// keepInput fills the form with the request's input, except for passwords.
func (f *formPage) keepInput(r *http.Request) {
	f.TypedConfirmation = r.PostFormValue("confirm")
	for i := range f.Fields {
		if field := &f.Fields[i]; field.Type != "password" {
			field.Value = r.FormValue(field.Name)
		}
	}
}

func (f *formPage) toPage(r *http.Request) *pageToRender {
	if f.SubmitURL == "" {
		f.SubmitURL = r.URL.RequestURI()
	}
	return &pageToRender{templateName: "form", title: f.Title, templateData: f}
}

// generatedFields are the submitted fields that a user does not type.
var generatedFields = []string{"topic_id", "reset_id", "to", "record", "reset"}

// submittedInputPage returns a form with the input of a submission whose own form is unavailable,
// for example because its topic is gone. It returns nil if the user has typed nothing.
func submittedInputPage(r *http.Request) *pageToRender {
	f := &formPage{Title: "Request failed", SubmitLabel: "Submit again", CancelURL: "/"}
	hasInput := false
	for _, name := range slices.Sorted(maps.Keys(r.PostForm)) {
		for _, value := range r.PostForm[name] {
			field := formField{Name: name, Label: capitalize(strings.ReplaceAll(name, "_", " ")), Value: value}
			switch {
			case name == formIDField || value == "":
				continue
			case slices.Contains(generatedFields, name):
				field.Type = "hidden"
			case strings.Contains(name, "password"):
				field.Type, field.Value = "password", ""
			case strings.Contains(value, "\n"):
				field.Type = "textarea"
			}

			f.Fields = append(f.Fields, field)
			hasInput = hasInput || field.Type != "hidden"
		}
	}

	if !hasInput {
		return nil
	}
	return f.toPage(r)
}

// checkConfirmation returns an error unless the user has typed name into the field "confirm". It
// ignores differences in white space, because a browser collapses white space when it displays the
// name.
func checkConfirmation(r *http.Request, name string) error {
	collapse := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	if typed := r.PostFormValue("confirm"); typed == "" || collapse(typed) != collapse(name) {
		return usageError(fmt.Sprintf("nothing was changed: to confirm, type the name %.250q", name))
	}
	return nil
}

var lineBreakNormalizer = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// normalizeText removes a byte-order mark from pasted text, and converts its line breaks to LF.
func normalizeText(text string) string {
	return lineBreakNormalizer.Replace(strings.TrimPrefix(text, "\ufeff"))
}

// pageURL returns a URL with a query of name and value pairs. It omits empty values.
func pageURL(path string, pairs ...any) string { return path + "?" + string(encodeQuery(pairs...)) }

// successMessages maps each value of the query parameter "done" to the message that confirms an
// action. The messages are fixed, so that a crafted link cannot put other text on a page.
var successMessages = map[string]string{
	"appended":           "The record was appended.",
	"topic-created":      "The topic was created.",
	"leader-transferred": "The leadership was transferred.",
	"offsets-reset":      "The offsets were reset. The consumer group will resume from the new offsets.",
	"groups-changed":     "The user's groups were changed.",
	"setting-changed":    "The setting was changed.",
	"partitions-added":   "The partitions were added.",
	"topic-deleted":      "The topic was deleted. You can undelete it until the time shown below.",
	"topic-purged":       "The topic was deleted permanently.",
	"topic-undeleted":    "The topic was undeleted.",
	"undeleted-no-acls": "The topic was undeleted. The ACLs for its former name were not moved, " +
		"because you may not change ACLs.",
	"records-deleted":     "The records were deleted.",
	"schema-registered":   "The schema was registered.",
	"schema-exists":       "The subject already has this schema. Nothing was changed.",
	"group-deleted":       "The consumer group was deleted.",
	"queue-paused":        "The queue was paused.",
	"queue-resumed":       "The queue was resumed.",
	"queue-retried":       "The dead records are available again.",
	"user-created":        "The user was created.",
	"password-changed":    "The password was changed.",
	"user-deleted":        "The user and its ACLs were deleted.",
	"user-deleted-denied": "The user and its allow ACLs were deleted. These deny ACLs remain.",
	"signed-out":          "You are signed out.",
	"acl-added":           "The ACL was added.",
	"acl-exists":          "The ACL exists already. Nothing was changed.",
	"acl-removed":         "The ACL was removed.",

	"selected-retried":        "The selected records are available again.",
	"selected-partly-retried": "Some selected records were no longer dead. The others are available again.",
	"selected-not-dead":       "The selected records were no longer dead. Nothing was changed.",
}
