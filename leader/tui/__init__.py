"""The output of status, history, health and demo as pure functions of the read model, and the top screen."""
