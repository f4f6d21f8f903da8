"""Works the webmail's calendar in a `webmail_support.Page`. Times are the browser's, as in "2030-03-05T10:00"."""

from harness.webdriver import ENTER

FORM = ".calendar-form"
SET_VALUE = """const field = [...document.querySelectorAll(arguments[0])].at(-1);
    field.value = arguments[1];
    field.dispatchEvent(new Event('change', {bubbles: true}));
    return field.value"""


def fill(page, **values):
    """Sets the open form's fields by their names. What one types into a date field depends on the locale."""
    for name, value in values.items():
        page.wait(name, lambda n=name, v=value: page.script(SET_VALUE, f"{FORM} [name={n}]", v), str(value))


def confirm(page, scope=None):
    if scope:
        page.click(f"[name=scope][value={scope}]")
    page.click("dialog [value=yes]")


def save(page, scope=None):
    page.click(f"{FORM} [data-action=save]")
    if scope:
        confirm(page, scope)
    page.lacks(FORM)


def show(page, view, date):
    page.open_app("calendar", f"&view={view}&date={date}")
    page.shows(".calendar-body[aria-busy=false]")


def begin_event(page, title, start, end, attendees=()):
    show(page, "agenda", start[:10])
    page.click("#create")
    page.type(f"{FORM} [name=title]", title)
    fill(page, startDate=start[:10], startTime=start[11:], endDate=end[:10], endTime=end[11:])
    for address in attendees:
        page.type(f"{FORM} [name=attendees]", address + ENTER)


def create_event(page, title, start, end, attendees=()):
    begin_event(page, title, start, end, attendees)
    save(page)
    page.shows(".calendar-event", title)


def open_event(page, title, date):
    show(page, "agenda", date)
    page.click(f'[data-date="{date}"] [title^="{title}"]')
    page.shows(".calendar-details h2", title)


def edit_event(page, title, date):
    open_event(page, title, date)
    page.click(".calendar-details [data-tool=edit]")
    page.shows(FORM)


def answers(page):
    """{address: PARTSTAT} of the open event."""
    rows = "[...document.querySelectorAll('.calendar-people [data-answer]')]"
    return dict(page.script(f"return {rows}.map(row => [row.dataset.email, row.dataset.answer])"))


def delete_event(page, scope=None):
    """Deletes the open event."""
    page.click(".calendar-details [data-tool=trash]")
    confirm(page, scope)
    page.shows(".toast", "Deleted")
