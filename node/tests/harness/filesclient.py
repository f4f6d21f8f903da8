"""A WebDAV client of one account's files, for tests."""

from urllib.parse import quote, unquote

from .davclient import DavClient, document


class FilesClient:
    """Paths are relative to the account's top folder, and are not encoded. That of a folder ends with a slash."""

    def __init__(self, site, user, node=1):
        self.site, self.user, self.dav = site, user, DavClient(site, site.user(user), node)
        self.root = f"/dav/files/{site.user(user)}/"
        self.url = self.dav.origin + self.root

    def on(self, node):
        return FilesClient(self.site, self.user, node)

    def request(self, method, path, body=None, **headers):
        return self.dav.request(method, self.root + quote(path), body, **headers)

    def create(self, items):
        """Creates what `tree` would return."""
        for path, content in items.items():
            response = self.request("MKCOL" if path.endswith("/") else "PUT", path, content)
            assert response.status in (201, 204), (path, response.status, response.body)

    def read(self, path):
        return self.request("GET", path).expect(200).body

    def move(self, path, to):
        return self.request("MOVE", path, destination=self.url + quote(to))

    def lock(self, path, **headers):
        content = "<d:lockscope><d:exclusive/></d:lockscope><d:locktype><d:write/></d:locktype>"
        return self.request("LOCK", path, document("d:lockinfo", content), **headers)

    def tree(self, folder=""):
        """{path: content} of all that is below a folder. A folder's content is None."""
        found = {}
        for member in self.dav.members(self.root + quote(folder)):
            path = member.removeprefix(unquote(self.root))
            found |= {path: None, **self.tree(path)} if path.endswith("/") else {path: self.read(path)}
        return found
