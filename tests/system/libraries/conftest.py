"""A repository from which the tests install, with the commands that the pages show."""

import os
import shutil

import pytest

from support.tools import ROOT, run


@pytest.fixture(scope="module")
def install(tmp_path_factory):
    """A function that runs commands in a new directory, and returns that directory.

    The commands find a clone in `../grapevine` and at the URL `$GRAPEVINE_GIT`. With `in_clone`,
    they run in that clone. It is deleted afterwards, so the installation cannot depend on it.
    """

    def install(commands, in_clone=False, **variables):
        project = tmp_path_factory.mktemp("install") / "project"
        project.mkdir()
        clone = project.with_name("grapevine")
        create_repository(clone)
        env = os.environ | {"GRAPEVINE_GIT": clone.as_uri(), "PROJECT": str(project)} | variables
        run("sh", "-ec", commands, cwd=clone if in_clone else project, env=env)
        shutil.rmtree(clone)
        return project

    return install


def create_repository(directory):
    """Commits the tracked files of the checkout, as they are now, to a new repository.

    The checkout itself may be shallow. pip's partial clone of such a repository starts Git
    processes without end.
    """
    for name in run("git", "ls-files", "-z").stdout.split("\0"):
        if (ROOT / name).is_file():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, directory / name)
    author = ["-c", "user.name=Test", "-c", "user.email=test@example.org"]
    commit = ["commit", "--message=Copy the checkout", "--no-gpg-sign", "--no-verify"]
    for command in (["init"], ["add", "--force", "."], commit):
        run("git", *author, "-c", "maintenance.auto=false", *command, cwd=directory)
