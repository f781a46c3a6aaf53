"""The rules for downloading the charts that a repository names.

A pull request chooses the URLs, and so the servers, whose responses are therefore hostile too.
"""
