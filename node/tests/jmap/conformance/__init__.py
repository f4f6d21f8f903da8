"""The JMAP methods of one node, rule by rule."""
