"""QRESYNC clients that reconnect to any node, across a partition and its merge, have exactly the mailbox."""

import pytest

from imap.qresync import Story

pytestmark = pytest.mark.site(users=1)


@pytest.fixture(scope="module")
def story(site):
    return Story(site)


def test_three_nodes(story):
    story.visit(1, 2, 3)


def test_the_survivor(story):
    story.side(3)


def test_the_majority_without_the_survivor(story):
    story.side(1, 2)


def test_the_survivor_again(story):
    story.side(3)


def test_after_the_merge(story):
    story.merge()


@pytest.mark.own_site(nodes=1, sites=2, users=1)
def test_at_the_accounts_site_and_at_another(story):
    story.visit(1, 2)
