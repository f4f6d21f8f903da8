"""Starts and follows jobs in the console."""

from harness.waiting import wait_for


def finish(web, state="Done", text=""):
    """Reloads the page of a job until it has ended. Its node may restart meanwhile."""
    path = web.page.expect().path
    assert path.startswith("/jobs/show"), path

    def has_ended():
        return web.get(path).status == 200 and "\nRunning\n" not in web.page.text

    wait_for("the end of the job", has_ended, 240, 0.3, ignore=[OSError])
    return web.page.expect(200, f"\n{state}\n").expect(200, text)


def start(web, page, state="Done", text="", **fields):
    web.get(page).expect()
    web.submit("/jobs/start", **fields)
    return finish(web, state, text)


def carry_out(web, **fields):
    web.submit("/jobs/confirm", **fields)
    return finish(web)


def totals(site, node=1):
    history = site.json("stats", "mail", node=node)
    return [sum(point[name] for point in history[span]) for span in ("hours", "days") for name in ("received", "held")]
